// The node with tokens, as its operator uses it.
import { api } from './network.js';

export const { PAGE_TENANTS: node, PAGE_OPERATOR: operator } = process.env;

export const as = (tenant) => ({ Authorization: `Bearer ${operator}`, ...(tenant && { 'X-Scope-OrgID': tenant }) });

export const admin = (path, method, body) => api(`${node}api/v1/admin/${path}`, { method, body, headers: as() });

export const settingsOf = async (name) => (await admin('tenants')).find((t) => t.name === name)?.settings;

/** signIn pastes a token, as people do. */
export async function signIn(page, token, tenant = '') {
  const form = page.getByRole('form', { name: 'Sign in' });
  await form.getByLabel('Token').fill(token);
  await form.getByLabel('Tenant').fill(tenant);
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: /^Tenant: / }).waitFor();
}
