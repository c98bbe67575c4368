// Writes the front page. Its pictures are those of the book.
import fs from "node:fs";
import path from "node:path";
import { addHeader, PAGES } from "./header.mjs";

/** Writes the page into `siteDir`, which must already contain the book. */
export function writeFrontPage(siteDir, lessons) {
  const cards = lessons.map((lesson) => renderCard(siteDir, lesson));
  const template = fs.readFileSync("docs/site/front_page.html.in", "utf8");
  const html = template.replace("{{lessons}}", () => cards.join("\n"));

  fs.writeFileSync(path.join(siteDir, PAGES["front-page"]), addHeader(html, ""));
  fs.copyFileSync("docs/site/front_page.css", path.join(siteDir, "front_page.css"));
}

function renderCard(siteDir, { name, title }) {
  const frame = `book/images/lessons/${name}.svg`;
  const hasFrame = fs.existsSync(path.join(siteDir, frame));
  const image = hasFrame ? `<img src="${frame}" alt="" loading="lazy">` : "";
  return `<li><a href="${PAGES.playground}#lesson=${name}">${image}<span>${escapeText(title)}</span></a></li>`;
}

const escapeText = (text) => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
