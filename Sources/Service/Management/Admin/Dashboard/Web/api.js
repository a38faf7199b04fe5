// Requests to the admin API, and the session that authenticates them.

/**
 * @typedef {"read" | "operate" | "administer"} Role
 * @typedef {{name: string, role: Role}} User
 */

/** Each role includes the ones before it. */
const ROLES = ["read", "operate", "administer"];
/** A node waits up to 25 s for its peers, and a report asks them twice. */
const TIMEOUT_SECONDS = 60;
/** Enough for 50 MB over a slow connection. */
const FILE_TIMEOUT_SECONDS = 600;
const REPORT_TIMEOUT_SECONDS = 3600;

export const session = {
  /** Kept until the tab is closed. */
  get token() {
    return sessionStorage.getItem("token") ?? "";
  },
  set token(value) {
    if (value) sessionStorage.setItem("token", value);
    else sessionStorage.removeItem("token");
  },
  /** @type {User | null} */
  user: null,
  onUnauthorized() {},
};

/** The token is missing or was rejected. */
export class UnauthorizedError extends Error {}
/** The request got no response from the node. */
export class NetworkError extends Error {}
export class NotFoundError extends Error {}

/**
 * Only decides what to offer. The node enforces the role.
 * @param {Role} role
 */
export function hasRole(role) {
  return ROLES.indexOf(session.user?.role ?? "") >= ROLES.indexOf(role);
}

/** @param {unknown} error */
export function errorText(error) {
  return error instanceof Error ? error.message : String(error);
}

/**
 * @param {string} path Relative to /api/v1/.
 * @param {Record<string, string>} query
 */
export function get(path, query = {}, timeoutSeconds = TIMEOUT_SECONDS) {
  const text = new URLSearchParams(query).toString();
  return request(text ? `${path}?${text}` : path, undefined, timeoutSeconds);
}

/**
 * Requests a report that may read every message of its period. It ends when the user leaves the page.
 * @param {Record<string, string>} query
 */
export async function getLongReport(query) {
  const controller = new AbortController(), page = location.hash;
  const onNavigation = () => location.hash !== page && controller.abort();
  addEventListener("hashchange", onNavigation);
  try {
    return await request(`report?${new URLSearchParams(query)}`, undefined, REPORT_TIMEOUT_SECONDS, controller);
  } finally {
    removeEventListener("hashchange", onNavigation);
  }
}

/**
 * @param {string} path Of a message's content, relative to /api/v1/.
 * @returns {Promise<Uint8Array>}
 */
export function getFile(path) {
  return request(path, undefined, FILE_TIMEOUT_SECONDS);
}

/**
 * @param {string} path Relative to /api/v1/.
 * @param {object} body
 */
export function post(path, body) {
  return request(path, JSON.stringify(body), TIMEOUT_SECONDS);
}

/**
 * @param {string} path
 * @param {string | undefined} body
 * @param {number} timeoutSeconds
 * @returns {Promise<any>}
 */
async function request(path, body, timeoutSeconds, controller = new AbortController()) {
  const { token } = session;
  // A header cannot hold other characters.
  if (!/^[ -\xff]*$/.test(token)) throw unauthorized(token);
  const headers = new Headers(body ? { "Content-Type": "application/json" } : {});
  if (token) headers.set("Authorization", `Bearer ${token}`);
  const timer = setTimeout(() => controller.abort(), 1000 * timeoutSeconds);
  const options = { method: body ? "POST" : "GET", headers, body, signal: controller.signal };
  let response, result;
  try {
    response = await fetch(`api/v1/${path}`, options);
    const type = response.headers.get("Content-Type") ?? "";
    if (type.includes("json")) result = await response.json();
    else if (type.startsWith("message/rfc822")) result = new Uint8Array(await response.arrayBuffer());
  } catch (cause) {
    throw new NetworkError("The node is not responding.", { cause });
  } finally {
    clearTimeout(timer);
  }
  if (response.status === 401) throw unauthorized(token);
  if (response.ok && result) return result;
  if (result?.error) throw response.status === 404 ? new NotFoundError(result.error) : new Error(result.error);
  // Baton responds with JSON, so this comes from a proxy.
  throw new NetworkError(`The node is not responding (HTTP status ${response.status}).`);
}

/** @param {string} token The rejected token. A late response must not end a newer session. */
function unauthorized(token) {
  if (token === session.token) session.onUnauthorized();
  return new UnauthorizedError("The token is not valid.");
}
