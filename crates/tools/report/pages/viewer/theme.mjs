// The colours of all pictures. Pages get the same colours from `theme.css`.

/** @import { DiagramTheme } from "#viewer/types/cluster_diagram.d.ts" */

/**
 * The light theme, for a picture that has no stylesheet.
 * @type {DiagramTheme}
 */
export const LIGHT_THEME = {
  ink: "#1a2230",
  faint: "#525d6e",
  line: "#d3d9e2",
  well: "#f3f5f8",
  paper: "#ffffff",
  accent: "#0b57a4",
  good: "#0a6b4b",
  bad: "#b3261e",
  warn: "#985a00",
  vote: "#8a3f8f",
};

/** The theme of the enclosing page, which may be light or dark. */
export const PAGE_THEME = /** @type {DiagramTheme} */ (
  Object.fromEntries(Object.keys(LIGHT_THEME).map((name) => [name, `var(--${name})`]))
);

/** None is red, and all suit both themes. */
const TERM_COLOURS = ["#c3cad5", "#8fd0f5", "#f5d867", "#7fd9b5", "#cfb0f0", "#f7b980", "#a3b8f7", "#c3dd80"];
/** The colour of text on the colour of a term. */
export const TERM_INK = LIGHT_THEME.ink;

/**
 * Returns the colour of a term, which is the same in every view.
 * @param {number} term
 */
export const termColour = (term) => TERM_COLOURS[term % TERM_COLOURS.length];
