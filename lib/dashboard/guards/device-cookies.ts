import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { withTimeout } from '../../core/backend-call.js';
import type { RecordStore } from '../../core/record-store.interface.js';
import type { Runtime } from '../../core/runtime.js';

const COOKIE_NAME = 'nestjs-locked-device';
const COOKIE_PATTERN = new RegExp(String.raw`(?:^|; *)${COOKIE_NAME}=(\d{1,15})\.([\da-f]{64})(?=;|$)`, 'g');
const DAY_MS = 86_400_000;
const COOKIE_TTL_MS = 7 * DAY_MS;
const KEY_RECORD_NAME = 'dashboard/login-key';
const KEY_TTL_MS = 30 * DAY_MS;
/** How long a login waits for the key, so that the page also opens while the backend is down. */
const KEY_TIMEOUT_MS = 1_000;
/** The time until the key is read again. */
const KEY_REFRESH_MS = { afterSuccess: 3_600_000, afterFailure: 5_000 };

/** A browser that has logged in before. */
export interface Device {
  /** The signature of its cookie. */
  readonly id: string;
  readonly expiresAt: number;
  /** Whether its cookie is older than a day, or has a key that other replicas may not know. */
  readonly needsNewCookie: boolean;
}

/**
 * Creates and verifies the cookies that mark a browser that has logged in before. A cookie does not replace the
 * password. It only gives its browser a separate limit for wrong passwords.
 *
 * The key of the signature is random, and the replicas share it in a record. It must not be derived from the password,
 * because an attacker could then compute the cookie for each guess, and so escape the limit.
 */
export class DeviceCookies {
  /** The key that signs. It belongs to this process alone until the record has been read. */
  private key = randomBytes(32).toString('hex');
  /** All keys that have signed, so that their cookies stay valid. */
  private readonly keys = new Set([this.key]);
  private nextRefreshAt = -Infinity;
  private lastRefresh: Promise<void> = Promise.resolve();

  /** @param loginDigest Part of the signed text, so that a new password makes all cookies invalid. */
  constructor(private readonly loginDigest: Buffer) {}

  /** Reads the shared key if that is due. Backend errors do not cause a rejection. */
  refreshKey(runtime: Runtime): Promise<void> {
    if (performance.now() >= this.nextRefreshAt) {
      this.nextRefreshAt = performance.now() + KEY_REFRESH_MS.afterFailure;
      const refresh = withTimeout(runtime, () => this.shareKey(runtime.backend.records), KEY_TIMEOUT_MS);
      this.lastRefresh = refresh.catch(() => undefined);
    }
    return this.lastRefresh;
  }

  /** Returns the device of the newest valid cookie in a `Cookie` header. */
  findDevice(header = ''): Device | undefined {
    const now = Date.now();
    let newest: Device | undefined;
    for (const [, expiry, id = ''] of header.matchAll(COOKIE_PATTERN)) {
      const expiresAt = Number(expiry);
      if (expiresAt <= (newest?.expiresAt ?? now)) continue;
      const key = [...this.keys].find((known) => timingSafeEqual(this.sign(known, expiresAt), Buffer.from(id, 'hex')));
      if (key === undefined) continue;
      newest = { id, expiresAt, needsNewCookie: key !== this.key || expiresAt - now < COOKIE_TTL_MS - DAY_MS };
    }
    return newest;
  }

  /**
   * Returns the value of a `Set-Cookie` header. It has no `Path`, so the browser takes the directory of the request.
   * That is correct behind a proxy too, and lets two dashboards on one host each keep a cookie.
   */
  create(isHttps: boolean): string {
    const expiresAt = Date.now() + COOKIE_TTL_MS;
    const value = `${expiresAt}.${this.sign(this.key, expiresAt).toString('hex')}`;
    const attributes = `Max-Age=${COOKIE_TTL_MS / 1_000}; HttpOnly; SameSite=Lax${isHttps ? '; Secure' : ''}`;
    return `${COOKIE_NAME}=${value}; ${attributes}`;
  }

  /** Takes the key from the record and extends the record. If there is no record, stores the key of this process. */
  private async shareKey(records: RecordStore): Promise<void> {
    const stored = await records.read(KEY_RECORD_NAME);
    if (stored !== undefined) this.useKey(stored.value);
    const result = await records.write(KEY_RECORD_NAME, { value: this.key, ttlMs: KEY_TTL_MS }, stored?.version);
    if (!result.ok) {
      if (result.current === undefined) return;
      this.useKey(result.current.value);
    }
    this.nextRefreshAt = performance.now() + KEY_REFRESH_MS.afterSuccess;
  }

  private useKey(key: string): void {
    this.key = key;
    this.keys.add(key);
  }

  private sign(key: string, expiresAt: number): Buffer {
    return createHmac('sha256', key).update(this.loginDigest).update(String(expiresAt)).digest();
  }
}
