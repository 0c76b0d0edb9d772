export function convertToken(token: number): bigint {
  return BigInt(token) * 1024n;
}
