// #region folder-store
import { createHash, randomUUID } from 'node:crypto';
import { mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type CasStore, type Version, type VersionedValue, type WriteResult } from 'nestjs-locked/backend';

/**
 * Keeps a folder for each key, with one file `<version>.<name of the file with the value>`. A write renames that file.
 * Of several writes at once only one can do so, because no name is used twice. For one machine, on a local disk.
 */
export class FolderStore implements CasStore {
  readonly name = 'folder';

  constructor(private readonly root: string) {}

  async read(key: string): Promise<VersionedValue | null> {
    const { folder, version, file } = await this.latest(key);
    if (file === '') return null;
    const found = await Promise.all([readFile(join(folder, file)), stat(join(folder, file))]).catch(nullIfGone);
    return found === null ? this.read(key) : { version, value: found[0], ageMs: Date.now() - found[1].mtimeMs };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null): Promise<WriteResult> {
    const { folder, version, file } = await this.latest(key);
    if ((file === '' ? null : version) !== expected) return { ok: false, current: await this.read(key) };
    const nextFile = next === null ? '' : `value-${randomUUID()}`;
    if (next !== null) await writeFile(join(folder, nextFile), next);
    const written = rename(join(folder, `${version}.${file}`), join(folder, `${version + 1n}.${nextFile}`));
    if ((await written.catch(nullIfGone)) === null) {
      if (next !== null) await rm(join(folder, nextFile));
      return { ok: false, current: await this.read(key) };
    }
    if (file !== '') await rm(join(folder, file));
    return { ok: true, version: version + 1n };
  }

  /** Returns the latest version. The folder of an empty queue stays, because versions must keep rising. */
  private async latest(key: string): Promise<{ folder: string; version: Version; file: string }> {
    const folder = join(this.root, createHash('sha256').update(key).digest('hex'));
    const names = await readdir(folder).catch(() => this.begin(folder));
    const found = names.map((name) => /^(\d+)\.(.*)$/.exec(name)).find((match) => match !== null);
    // A file that is being renamed may be missing in the list.
    return found ? { folder, version: BigInt(found[1]!), file: found[2]! } : this.latest(key);
  }

  private async begin(folder: string): Promise<string[]> {
    await mkdir(this.root, { recursive: true });
    const draft = await mkdtemp(`${folder}-`);
    await writeFile(join(draft, '0.'), '');
    await rename(draft, folder).catch(() => rm(draft, { recursive: true }));
    return readdir(folder);
  }
}

/** Returns null if another process has renamed the file before. After any other error, the outcome is not known. */
function nullIfGone(error: NodeJS.ErrnoException): null {
  if (error.code === 'ENOENT') return null;
  throw error;
}
// #endregion
