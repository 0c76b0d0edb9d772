export const DROP_FENCES = 'DROP TABLE IF EXISTS nestjs_locked_fences';
export const INVALID_STATEMENT = 'SELECT missing FROM wallet';

export const isMySql = (url) => url.startsWith('mysql');
