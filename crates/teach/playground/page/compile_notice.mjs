// The notice that is shown while the server compiles what a request needs.

import { buildElement } from "#viewer/elements.mjs";

const ID = "compile-notice";

/** @param {boolean} isShown */
export function toggleCompileNotice(isShown) {
  const notice = document.getElementById(ID);
  if (!isShown) {
    notice?.remove();
  } else if (!notice) {
    document.body.append(createNotice());
  }
}

function createNotice() {
  return buildElement(
    "p",
    { id: ID, class: "note", role: "alert" },
    buildElement("b", {}, "Compiling the lessons and the other systems. "),
    "This is done once and takes several minutes. The page then continues by itself. Meanwhile, you can ",
    buildElement("a", { href: "./", target: "_blank" }, "run Raft and dual-primary in a new tab"),
    ".",
  );
}
