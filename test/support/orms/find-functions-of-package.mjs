import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const DIST = dirname(fileURLToPath(import.meta.resolve('nestjs-locked')));
const SOURCE = ['chunks', 'entries']
  .flatMap((folder) => readdirSync(join(DIST, folder)).map((file) => join(DIST, folder, file)))
  .filter((path) => path.endsWith('.js'))
  .map((path) => readFileSync(path, 'utf8'))
  .join('\n');

/** Shorter functions, such as an empty one, are the same in many packages. */
const MIN_LENGTH = 40;

/**
 * Returns the names of the functions of nestjs-locked that can be reached from the roots, through properties, accessors
 * and prototypes. A hook of any kind would be among them. Async contexts are left out, because a socket or a timer
 * keeps the one in which it was created.
 */
export function findFunctionsOfPackage(roots) {
  const found = [];
  const objects = new Set(roots);
  for (const object of objects) {
    if (Object(object) !== object || ArrayBuffer.isView(object)) continue;
    const source = typeof object === 'function' ? Function.prototype.toString.call(object) : '';
    if (source.length >= MIN_LENGTH && SOURCE.includes(source)) {
      found.push(object.name);
      continue;
    }
    objects.add(Object.getPrototypeOf(object));
    for (const key of listKeys(object)) {
      if (typeof key === 'symbol' && /kResourceStore|context|^owner_symbol/i.test(key.description)) continue;
      const { value, get, set } = Reflect.getOwnPropertyDescriptor(object, key) ?? {};
      objects.add(value).add(get).add(set);
    }
  }
  return found;
}

function listKeys(object) {
  try {
    return Reflect.ownKeys(object);
  } catch {
    // The Proxy of an extended Prisma client throws. Its base client is among the roots.
    return [];
  }
}
