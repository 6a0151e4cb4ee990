/** Where the host serves the admin API, and what a request needs beside its address: the host chooses prefix and versioning. */
import { VersioningType } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';

/** Version of all admin routes. */
const VERSION = '1';

/** `/api/v1/sidelane` */
export function adminPlace(application: ApplicationConfig, path: string): string {
  const versioning = application.getVersioning();
  const version =
    versioning?.type === VersioningType.URI
      ? `${versioning.prefix === false ? '' : (versioning.prefix ?? 'v')}${VERSION}`
      : '';
  return joined([application.getGlobalPrefix(), version, path]);
}

/** Headers that choose the version, where the host does not choose it by the address. */
export function adminHeaders(application: ApplicationConfig): Record<string, string> {
  const versioning = application.getVersioning();
  if (versioning?.type === VersioningType.HEADER) return { [versioning.header]: VERSION };
  if (versioning?.type === VersioningType.MEDIA_TYPE) return { accept: `application/json;${versioning.key}${VERSION}` };
  return {};
}

const joined = (parts: readonly string[]): string =>
  `/${parts
    .flatMap((part) => part.split('/'))
    .filter(Boolean)
    .join('/')}`;
