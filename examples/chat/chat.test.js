// Drives the chat in Debian's Chromium. SCREENSHOTS=directory writes pictures of it.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { chromium } from 'playwright-core';

const PATIENCE = 60_000; // only a hang takes this long
const HTML = '<img src=x onerror=alert(1)>';

test('users of three instances talk in rooms, also after one instance was killed', async t => {
  const chat = spawn(process.execPath, ['start.js'], { cwd: import.meta.dirname, stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(chat, 'exit');
  const lines = createInterface({ input: chat.stdout })[Symbol.asyncIterator]();
  t.after(async () => {
    chat.stdin.end('quit\n');
    assert.deepEqual(await ended, [0, null]);
  });
  const executablePath = execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim();
  const browser = await chromium.launch({ executablePath, timeout: PATIENCE });
  t.after(() => browser.close());
  const context = await browser.newContext({ viewport: { width: 1100, height: 620 } });
  context.setDefaultTimeout(PATIENCE);
  const errors = [];
  context.on('weberror', error => errors.push(error.error()));

  const nextAddress = async () => {
    for (;;) {
      const { value, done } = await lines.next();
      assert.ok(!done, 'the chat has exited');
      if (value.includes('http:')) return value.split(/\s+/)[1];
    }
  };
  const open = async name => {
    const address = await nextAddress();
    const page = await context.newPage();
    await page.goto(address);
    await page.getByLabel('What is your name?').fill(name);
    await page.keyboard.press('Enter');
    return page;
  };
  const say = async (page, text) => {
    await page.getByLabel('Message').fill(text);
    await page.keyboard.press('Enter');
  };
  /** Waits until the elements of each page have exactly these texts. */
  const expect = async (pages, selector, texts) => {
    const has = ([selector, wanted]) =>
      [...document.querySelectorAll(selector)].map(e => e.textContent).join() === wanted;
    for (const page of pages) await page.waitForFunction(has, [selector, texts.join()], { polling: 20 });
  };
  const picture = (page, name) =>
    process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });

  const all = [await open('Ann'), await open('Bob'), await open(HTML)];
  const [ann, bob, eve] = all;
  await expect(all, '#users .name', [HTML, 'Ann', 'Bob']);
  await say(bob, 'Hello from the second instance!');
  await expect(all, '.message p', ['Hello from the second instance!']);
  await say(eve, HTML);
  const said = ['Hello from the second instance!', HTML];
  await expect(all, '.message p', said);
  assert.equal(await ann.locator('img').count(), 0);

  await eve.getByRole('button', { name: 'random' }).click();
  await expect(all, '#users p', ['# random', '# general', '# general']);
  await say(ann, 'Only this room can read this.');
  await expect([ann, bob], '.message p', [...said, 'Only this room can read this.']);
  await picture(ann, 'chat');
  await ann.getByRole('button', { name: 'random' }).click();
  await expect(all, '#users p', ['# random', '# random', '# general']);

  chat.stdin.write('kill 2\n');
  await expect([ann, eve], '#users .name', [HTML, 'Ann']);
  await expect([bob], '#status', ['Reconnecting…']);
  await say(ann, 'Are you still there?');
  await expect([ann, eve], '.message p', ['Are you still there?']);
  await eve.locator('.notice').first().waitFor();
  await eve.emulateMedia({ colorScheme: 'dark' });
  await eve.setViewportSize({ width: 400, height: 760 });
  await picture(eve, 'phone');

  await bob.close();
  chat.stdin.write('start 2\n');
  await expect([ann, eve, await open('Cy')], '#users .name', [HTML, 'Ann', 'Cy']);
  assert.deepEqual(errors, []);
});
