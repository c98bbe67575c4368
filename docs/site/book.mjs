// Writes the book, with the header and the colours of the site.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { addHeader, PAGES } from "./header.mjs";

/** The sidebar for browsers without JavaScript, which is shown in a frame. */
const SIDEBAR = "toc.html";

/** Replaces `dir`, which is directly in the site's directory. The chapter of each of `lessons` gets a link to it. */
export function writeBook(dir, lessons) {
  execFileSync("mdbook", ["build", "docs", "--dest-dir", path.resolve(dir)], { stdio: "inherit" });

  for (const name of fs.globSync("**/*.html", { cwd: dir, exclude: [SIDEBAR] })) {
    const root = "../".repeat(name.split(path.sep).length);
    editFile(path.join(dir, name), (html) => addHeader(addTheme(html, root), root));
  }

  for (const { name } of lessons) {
    const link = `<p class="open-lesson"><a href="../../${PAGES.playground}#lesson=${name}">Open this lesson</a></p>`;
    editFile(path.join(dir, `lessons/${name}.html`), (html) => html.replace(/<main>.*?<\/h1>/s, `$&\n${link}`));
  }
}

function editFile(file, edit) {
  fs.writeFileSync(file, edit(fs.readFileSync(file, "utf8")));
}

function addTheme(html, root) {
  const link = (file) => `<link rel="stylesheet" href="${root}${file}">`;
  // mdBook's rules take precedence over the theme's, and those of book.css over both. mdBook has copied that file.
  return html
    .replace("</title>", `</title>\n${link("playground/page/theme.css")}`)
    .replace("</head>", `${link("book/site/book.css")}\n</head>`);
}
