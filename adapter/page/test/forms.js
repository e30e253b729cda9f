// The forms for tenants, and what an operator sees of several tenants.
import assert from 'node:assert/strict';
import { accessible, fill, fitsWidth, holdKey, type, typeInDialog, visit } from './browser.js';
import { api, hold, lose, reconnected, record, store, stored } from './network.js';
import { admin, as, node, operator, settingsOf, signIn } from './operator.js';

visit('an operator creates, changes and deletes a tenant', 'status?show=tenants', async (page) => {
  await signIn(page, operator);
  const form = page.getByRole('form', { name: 'Create a tenant' });
  const row = page.getByRole('row', { name: /^team-a/ });
  const create = async (settings) => {
    await form.getByLabel('Settings').fill(settings);
    await fill(form.getByLabel('New tenant'), 'team-a'); // The name comes last.
    assert.equal(await form.getByLabel('Settings').inputValue(), settings);
    await holdKey(page, 'Enter');
  };
  await create('retention=90d');
  await page.getByText('Settings must be a JSON object').waitFor();
  await create('{"retention": "soon"}');
  await page.getByText('settings of tenant team-a').waitFor();
  await lose(page, /POST .*admin\/tenants .*90d/);
  await form.getByLabel('Settings').fill('{"retention": "90d", "limits": {"active_series": 5, "concurrent_queries": 2}}');
  await page.keyboard.press('Enter');
  await page.getByText('The outcome is unknown').waitFor();
  await row.getByText('"retention":"90d"').waitFor();
  await create('{"retention": "91d"}');
  await page.getByText('tenant team-a already exists').waitFor();
  assert.equal((await settingsOf('team-a')).retention, '90d');

  await row.getByRole('button', { name: 'Edit settings' }).press('Enter');
  const slow = await hold(page, /PATCH/);
  await fill(page.getByLabel('Settings of team-a'), '{"limits":{"active_series":7}}');
  await accessible(page);
  await holdKey(page, 'Enter');
  await slow.executed;
  await slow.release();
  await row.getByText('{"limits":{"active_series":7}}', { exact: true }).waitFor(); // What was left out is taken back.
  assert.deepEqual(await settingsOf('team-a'), { limits: { active_series: 7 } });

  await store([['kept']], node, as('team-a'));
  await row.getByRole('button', { name: 'Delete' }).press('Enter');
  await page.getByRole('dialog').waitFor();
  await type(page, 'team-');
  await page.keyboard.press('Enter');
  assert.equal(await stored('kept', node, as('team-a')), 1);
  await type(page, 'a');
  await holdKey(page, 'Enter');
  await page.getByText('Tenant team-a deleted. Delete request ID: ').waitFor();
  await row.waitFor({ state: 'detached' });
  assert.equal(await settingsOf('team-a'), undefined);
}, { node, allowed: ['401', '400', '409', 'ERR_CONNECTION_RESET'] });

visit('saving a tenant keeps what someone else has changed meanwhile', 'status?show=tenants', async (page) => {
  await admin('tenants', 'POST', { name: 'shared', settings: { retention: '30d', limits: { active_series: 5, concurrent_queries: 2 } } });
  await signIn(page, operator);
  const edit = page.getByRole('row', { name: /^shared/ }).getByRole('button', { name: 'Edit settings' });
  const field = page.getByLabel('Settings of shared');
  const save = async () => {
    await field.press('Enter');
    await field.waitFor({ state: 'detached' });
  };
  await edit.click();
  await save(); // Nothing has changed.
  await admin('tenants/shared', 'PATCH', { settings: { retention: '60d' } });
  await edit.click();
  assert.match(await field.inputValue(), /60d/); // The list may not have it yet.
  await admin('tenants/shared', 'PATCH', { settings: { retention: '90d', limits: { concurrent_queries: 3 } } });
  await field.fill((await field.inputValue()).replace('"active_series":5', '"active_series":7'));
  await save();
  const settings = await settingsOf('shared');
  await admin('tenants/shared', 'DELETE');
  assert.deepEqual(settings, { retention: '90d', limits: { active_series: 7, concurrent_queries: 3 } });
}, { node, allowed: ['401'] });

visit('a setting whose response was lost can be taken back', 'status?show=tenants', async (page) => {
  await admin('tenants', 'POST', { name: 'undone', settings: { retention: '30d' } });
  await signIn(page, operator);
  await page.getByRole('row', { name: /^undone/ }).getByRole('button', { name: 'Edit settings' }).click();
  await fill(page.getByLabel('Settings of undone'), '{"retention":"90d"}');
  await lose(page, /PATCH/);
  await page.keyboard.press('Enter');
  await page.getByText('The outcome is unknown').waitFor();
  await fill(page.getByLabel('Settings of undone'), '{"retention":"30d"}');
  await page.keyboard.press('Enter');
  await page.getByText('Tenant undone saved').waitFor();
  assert.deepEqual(await settingsOf('undone'), { retention: '30d' });
}, { node, allowed: ['401', 'ERR_CONNECTION_RESET'] });

visit('the deletion of a tenant outlasts a late response, and is not repeated after a lost one', 'status?show=tenants', async (page) => {
  await admin('tenants', 'POST', { name: 'gone' });
  await store([['kept']], node, as('gone'));
  await signIn(page, operator);
  const [row, dialog, sent] = [page.getByRole('row', { name: /^gone / }), page.getByRole('dialog'), record(page, /DELETE/)];
  await fill(page.getByLabel('New tenant'), 'gone2');
  const creation = await hold(page, /POST .*admin\/tenants/);
  await page.keyboard.press('Enter');
  await creation.executed;
  await store([['kept']], node, as('gone2'));
  await row.getByRole('button', { name: 'Delete' }).click();
  const deletion = await hold(page, /DELETE/);
  await typeInDialog(page, 'gone');
  await creation.release();
  await deletion.executed;
  await page.keyboard.press('Escape');
  await dialog.getByRole('button', { name: 'Deleting…' }).waitFor();
  await deletion.drop();
  await dialog.getByText('The outcome is unknown').waitFor();
  await holdKey(page, 'Enter');
  await page.keyboard.press('Escape');
  await reconnected(page);
  await row.waitFor({ state: 'detached' });
  assert.deepEqual([await settingsOf('gone'), await stored('kept', node, as('gone2')), sent.length], [undefined, 1, 1]);
}, { node, allowed: ['401', 'ERR_CONNECTION_RESET'] });

visit('equal rules and queries of two tenants are told apart', 'alerts', async (page) => {
  const tenants = ['north-production', 'south-production'];
  const rules = (tenant, expr) => api(`${node}config/v1/rules/ui`, { method: 'POST', headers: as(tenant), body: `name: g\ninterval: 1s\nrules: [{alert: Same, expr: "${expr}"}]` });
  for (const name of tenants) {
    await admin('tenants', 'POST', { name });
    await rules(name, 'vector(1)');
  }
  await signIn(page, operator, tenants.join('|'));
  const card = (tenant) => page.getByRole('region', { name: `Same (tenant ${tenant})` });
  const alerts = (tenant) => card(tenant).getByRole('listitem');
  for (const tenant of tenants) await alerts(tenant).waitFor();
  await fitsWidth(page);
  assert.ok(await page.locator('.account').evaluate((e) => e.scrollWidth <= e.clientWidth), 'the name of the tenant is cut off');
  await rules(tenants[0], 'vector(1) > 1');
  await alerts(tenants[0]).waitFor({ state: 'detached' });
  assert.equal(await page.getByRole('list', { name: 'Alerts of Same' }).count(), 1);

  await page.goto(`${node}status?show=cardinality`);
  for (const section of ['Cardinality', 'HA pairs', 'Deletes']) {
    await page.getByRole('button', { name: section }).click();
    await page.getByText(/select one( tenant)? at the top of the page/i).waitFor();
  }
  await page.goto(`${node}alerts`);
  await card(tenants[1]).getByRole('button', { name: 'vector(1)' }).click();
  await page.getByRole('button', { name: `Tenant: ${tenants[1]}`, exact: true }).click();
  await page.getByRole('img', { name: 'Graph of 1 series' }).waitFor();
  await page.getByLabel('Switch to tenant').fill('nowhere');
  await page.keyboard.press('Enter');
  await page.getByText('There is no tenant nowhere').waitFor();

  for (let i = 0; i < 50; i++) await api(`${node}api/v1/query?query=vector(4242)`, { headers: as(tenants[0]) });
  await page.goto(`${node}status?show=queries`);
  await page.getByRole('button', { name: 'Count', exact: true }).and(page.locator('[aria-pressed]')).click();
  await page.getByRole('row', { name: new RegExp(`^vector\\(4242\\) ${tenants[0]}`) }).getByRole('button').press('Enter');
  await page.getByRole('button', { name: `Tenant: ${tenants[0]}`, exact: true }).waitFor();
  await page.getByRole('cell', { name: '4242' }).waitFor();
  for (const tenant of tenants) await api(`${node}config/v1/rules/ui`, { method: 'DELETE', headers: as(tenant) });
}, { node, allowed: ['401'], viewport: { width: 375, height: 700 } });
