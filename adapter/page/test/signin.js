// Signing in with a token and switching tenants, with slow and lost responses.
import assert from 'node:assert/strict';
import { fill, holdKey, type, visit } from './browser.js';
import { hold, lose, reconnected, store } from './network.js';
import { admin, as, node, operator, signIn } from './operator.js';

const credentials = (page) => page.evaluate(() => JSON.parse(localStorage.getItem('herringbone.identity')));
const account = (page, tenant) => page.getByRole('button', { name: `Tenant: ${tenant}`, exact: true });

visit('signing in and switching open the tenant that the form shows', 'query?g0.expr=home', async (page) => {
  for (const name of ['east', 'west']) {
    await admin('tenants', 'POST', { name });
    await store([[`home{of="${name}"}`]], node, as(name));
  }
  /** submitSlowly goes on typing, and submits again, while the response is under way. */
  const submitSlowly = async (field, tenant) => {
    const slow = await hold(page, new RegExp(`status/identity .*tenant:${tenant}`));
    await holdKey(page, 'Enter');
    await slow.executed;
    await type(page, '2');
    await page.keyboard.press('Enter');
    assert.equal(await field.inputValue(), tenant);
    await slow.deliver();
    await account(page, tenant).waitFor();
    assert.deepEqual(await credentials(page), { token: operator, tenant });
  };
  const submitInVain = async (tenant) => {
    const before = await credentials(page);
    await lose(page, new RegExp(`status/identity .*tenant:${tenant}`));
    await page.keyboard.press('Enter');
    await page.getByText('No response arrived. Try again.').waitFor();
    await reconnected(page);
    assert.ok(await page.getByText('No response arrived. Try again.').isVisible());
    assert.deepEqual(await credentials(page), before);
  };

  const form = page.getByRole('form', { name: 'Sign in' });
  await fill(form.getByLabel('Token'), operator);
  await fill(form.getByLabel('Tenant'), 'east');
  await submitInVain('east');
  await submitSlowly(form.getByLabel('Tenant'), 'east');
  await page.getByRole('main').getByText('east').first().waitFor();

  await account(page, 'east').click();
  await fill(page.getByLabel('Switch to tenant'), 'west');
  await submitInVain('west');
  await submitSlowly(page.getByLabel('Switch to tenant'), 'west');
  await page.goto(`${node}query?g0.expr=home`);
  await page.getByRole('main').getByText('west').first().waitFor();
}, { node, allowed: ['401', 'ERR_CONNECTION_RESET'] });

visit('a switch that is overtaken by signing out does not store the token again', 'status?show=senders', async (page) => {
  await admin('tenants', 'POST', { name: 'late' });
  await signIn(page, operator);
  await account(page, 'default').click();
  await fill(page.getByLabel('Switch to tenant'), 'late');
  const late = await hold(page, /status\/identity .*tenant:late/);
  await page.keyboard.press('Enter');
  await late.executed;
  // A 204 leaves the page running, as it is until a slow reload has arrived.
  await page.route(`${node}explore`, (route) => route.fulfill({ status: 204 }));
  const reloading = page.waitForRequest(`${node}explore`);
  await page.getByRole('button', { name: 'Sign out' }).click();
  await reloading;
  await late.deliver();
  await page.getByText('You have signed out').waitFor();
  assert.deepEqual(await credentials(page), {});
}, { node, allowed: ['401'] });
