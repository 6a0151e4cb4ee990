/** Derives the admin API's base path and version headers from the application's global prefix and versioning type. */
import { VersioningType } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';

/** Version of all admin routes. */
const VERSION = '1';

/** Returns a path such as `/api/v1/sidelane`. */
export function adminBasePath(application: ApplicationConfig, path: string): string {
  const versioning = application.getVersioning();
  const version =
    versioning?.type === VersioningType.URI
      ? `${versioning.prefix === false ? '' : (versioning.prefix ?? 'v')}${VERSION}`
      : '';
  return joinPath([application.getGlobalPrefix(), version, path]);
}

/** Returns the request headers that select the API version, if the application versions by header or media type. */
export function adminHeaders(application: ApplicationConfig): Record<string, string> {
  const versioning = application.getVersioning();
  if (versioning?.type === VersioningType.HEADER) return { [versioning.header]: VERSION };
  if (versioning?.type === VersioningType.MEDIA_TYPE) return { accept: `application/json;${versioning.key}${VERSION}` };
  return {};
}

const joinPath = (parts: readonly string[]): string =>
  `/${parts
    .flatMap((part) => part.split('/'))
    .filter(Boolean)
    .join('/')}`;
