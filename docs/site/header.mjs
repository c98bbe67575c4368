// The header of every page. The playground's server renders the same template, in `http_server/site_header.rs`.
import fs from "node:fs";

const TEMPLATE = fs.readFileSync("crates/teach/playground/page/site_header.html", "utf8");

/** The path of each page in the site. Each names a file, because not every server has an index for a directory. */
export const PAGES = {
  "front-page": "index.html",
  "first-class": "first-class.html",
  playground: "playground/index.html",
  book: "book/index.html",
};

/** Returns the header for a page from which `root`, such as `../`, leads to the site's directory. */
export const renderHeader = (root) => TEMPLATE.replaceAll(/\{\{(.+?)\}\}/g, (_, page) => root + PAGES[page]);

/** Adds the header and its stylesheet to a page that has the colours of `theme.css`. */
export function addHeader(html, root) {
  return html
    .replace("</head>", `<link rel="stylesheet" href="${root}playground/site_header.css">\n</head>`)
    .replace("<body>", `<body>\n${renderHeader(root)}`);
}
