import { readdirSync, readFileSync } from 'node:fs';

const PUBLIC_DIRECTORY = new URL('./public/', import.meta.url);

/**
 * The contents of the static files of the dashboard, by file name. The build replaces this module with one that embeds
 * the contents (see rollup.config.mjs), so that an application can be bundled into a single file.
 */
export const ASSETS: Readonly<Record<string, string>> = Object.fromEntries(
  readdirSync(PUBLIC_DIRECTORY).map((name) => [name, readFileSync(new URL(name, PUBLIC_DIRECTORY), 'utf8')]),
);
