export const zooKeeperClassPath: string;
export function programOf(
  name: 'postgres' | 'mariadbd' | 'etcd' | 'pgbouncer' | 'spin' | 'nginx' | 'chromium' | 'prometheus',
): string;
export function nodeWithSqlite(): string;
export function fromCondaForge(name: string, version: string): string;
