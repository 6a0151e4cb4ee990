// `node --import ./scripts/dev/typescript.mjs file.ts` runs TypeScript with decorator metadata, as the build does. tsx
// omits that metadata, which would silently disable request validation in the sample application.
import { register } from 'node:module';

process.setSourceMapsEnabled(true);
register('./compile_on_import.mjs', import.meta.url);
