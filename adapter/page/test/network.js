// Slow, reordered and lost responses, and what the server has stored.
import assert from 'node:assert/strict';
import { base } from './browser.js';

/** describe returns the method, URL, body and tenant of a request as one text, which patterns are matched against. */
function describe(request) {
  const text = decodeURIComponent(`${request.method()} ${request.url()} ${request.postData() ?? ''}`.replaceAll('+', ' '));
  return `${text} tenant:${request.headers()['x-scope-orgid'] ?? ''}`;
}

/** intercept passes the next request that matches to handle. */
function intercept(page, pattern, handle) {
  let used = false;
  return page.route(/\/(api\/v1|-)\//, (route) => {
    if (used || !pattern.test(describe(route.request()))) return route.fallback();
    used = true;
    return handle(route);
  });
}

/** execute sends a request to the server. Only the test's own timeout applies, because a busy machine can be slow. */
const execute = (route) => route.fetch({ timeout: 0 });

function deferred() {
  let resolve;
  return { promise: new Promise((r) => (resolve = r)), resolve };
}

/**
 * hold lets the server execute the next matching request, but delays its response. executed waits for the server. release delivers
 * the response and waits for the page to draw, deliver is for a response that reloads the page, and drop breaks the connection.
 */
export async function hold(page, pattern) {
  const [executed, released, ended] = [deferred(), deferred(), deferred()];
  await intercept(page, pattern, async (route) => {
    const response = await execute(route);
    executed.resolve();
    const arrives = await released.promise;
    await (arrives ? route.fulfill({ response }) : route.abort('connectionreset')).catch(() => undefined); // The page may have cancelled the request.
    ended.resolve();
  });
  const end = (arrives) => {
    released.resolve(arrives);
    return ended.promise;
  };
  const release = async () => {
    await end(true);
    await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  };
  return { executed: executed.promise, release, deliver: () => end(true), drop: () => end(false) };
}

/** reconnected waits for the banner of a broken connection to disappear. */
export const reconnected = (page) => page.getByText('Retrying every 2 seconds').waitFor({ state: 'detached' });

/** lose lets the server execute the next matching request, and then breaks the connection. */
export function lose(page, pattern) {
  return intercept(page, pattern, async (route) => {
    await execute(route);
    await route.abort('connectionreset');
  });
}

/** resend sends the next matching request twice, as a browser does if a reused connection breaks. The page gets the second response. */
export function resend(page, pattern, inBetween) {
  return intercept(page, pattern, async (route) => {
    await execute(route);
    await inBetween();
    await route.fulfill({ response: await execute(route) });
  });
}

/** record returns a list that grows with the matching requests. */
export function record(page, pattern) {
  const requests = [];
  page.on('request', (request) => pattern.test(describe(request)) && requests.push(describe(request)));
  return requests;
}

/** api makes a request that must succeed, and returns its data. */
export async function api(url, { method = 'GET', headers, body } = {}) {
  const response = await fetch(url, { method, headers, body: typeof body === 'object' ? JSON.stringify(body) : body });
  const text = await response.text();
  assert.ok(response.ok, `${url}: ${response.status} ${text}`);
  return text && JSON.parse(text).data;
}

/** store writes samples, each given as [series, value, seconds ago]. */
export function store(samples, node = base, headers = {}) {
  const now = Date.now();
  const body = samples.map(([series, value = 1, ago = 60]) => `${series} ${value} ${now - ago * 1000}\n`).join('');
  return api(`${node}api/v1/import/prometheus`, { method: 'POST', headers, body });
}

export const numbered = (count, series) => Array.from({ length: count }, (_, i) => [series(i)]);

/** stored returns the number of samples that the server has for a selector. */
export async function stored(selector, node = base, headers = {}) {
  const { result } = await api(`${node}api/v1/query?${new URLSearchParams({ query: `${selector}[7d]`, nocache: '1' })}`, { headers });
  return result.reduce((sum, series) => sum + series.values.length, 0);
}
