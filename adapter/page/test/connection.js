import { spawn } from 'node:child_process';
import { after } from 'node:test';
import { visit } from './browser.js';

// The node of these tests: its process, and the command that starts it again.
const pid = Number(process.env.PAGE_PID);
const [binary, ...args] = JSON.parse(process.env.PAGE_COMMAND);
let second;
after(() => second?.kill('SIGKILL'));

// A proxy answers 502 for a node that is away; without one nobody answers.
visit('a lost connection is said, and the page goes on when it is back', 'query?g0.expr=memory_used_bytes', async (page) => {
  const direct = await page.context().newPage();
  await direct.goto(`${process.env.PAGE_DIRECT}query?g0.expr=memory_used_bytes`);
  const pages = [page, direct];
  for (const p of pages) await p.getByRole('img', { name: 'Graph of 4 series' }).waitFor();
  process.kill(pid, 'SIGKILL');
  for (const p of pages) {
    await p.getByRole('button', { name: 'Refresh' }).click();
    await p.getByText('Cannot connect to the server.').waitFor();
    await p.getByRole('img', { name: 'Graph of 4 series' }).waitFor(); // As it was.
  }
  await direct.getByRole('link', { name: 'SQL' }).click(); // Its scripts are not loaded yet.
  second = spawn(binary, args, { stdio: 'ignore' });
  for (const p of pages) await p.getByRole('alert').waitFor({ state: 'detached' });
  await page.getByRole('img', { name: 'Graph of 4 series' }).waitFor();
  await direct.getByRole('heading', { name: 'SQL' }).waitFor();
}, { allowed: ['ERR_CONNECTION_REFUSED', 'ERR_CONNECTION_RESET', 'ERR_EMPTY_RESPONSE', '502 (Bad Gateway)', '503 (Service Unavailable)'] });
