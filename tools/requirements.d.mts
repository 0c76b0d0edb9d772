export const SETUP_FOLDER: string;
export const zooKeeperClassPath: string;
export const isCi: boolean;
export function requireProgram(name: string): string;
export function requireNodeWithSqlite(): string;
