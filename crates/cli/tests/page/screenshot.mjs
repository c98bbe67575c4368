// Takes the README's screenshot: the playground just after a seat has been sold twice.
import { launchBrowser, servePlayground, visit, waitUntil } from "./browser.mjs";

const server = await servePlayground();
const browser = await launchBrowser();
const options = { viewport: { width: 1280, height: 800 }, reducedMotion: "reduce" };
const { page } = await visit(
  browser,
  `${server.address}#run=seat-14c&seed=7&systems=raft,dual-primary&t=10.2`,
  options,
);
await waitUntil(page, () =>
  document.querySelector('.ring[data-system="dual-primary"] .caption').textContent.includes("sold twice"),
);
await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
await page.screenshot({ path: process.argv[2] });
await browser.close();
server.stop();
