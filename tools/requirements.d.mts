export const SETUP_FOLDER: string;
export const CACHE_FOLDER: string;
export const MONGODB_VERSION: string;
export const MYSQL_VERSION: string;
export const zooKeeperClassPath: string;
export const isCi: boolean;
export function describeMissing(name: string, system?: NodeJS.Platform | 'debian'): string;
export function requireProgram(name: string): string;
export function requireNodeWithSqlite(): string;
