// Elements and geometry.

/** Attributes, and listeners whose names start with `on`. Null and false omit an attribute. */
export type Attributes = Record<string, string | number | boolean | null | EventListener>;

export type Child = Node | string | null | undefined;
export type Children = Child | Child[];

/** `getElementById` for a page whose elements of more specific types are listed in `Elements`. */
export type ElementLookup<Elements> = <Id extends string>(
  id: Id,
) => Id extends keyof Elements ? Elements[Id] : HTMLElement;

/** What a button of a menu says and does. */
export interface MenuAction {
  label: string;
  act(): void;
}

/** What the controls of a `PlayerBar` do. */
export interface PlayerOptions {
  back(): void;
  next(): void;
  /** Plays or pauses. */
  toggle(): void;
  /** Adds the slider and the time. `step` moves by one event, in the direction 1 or -1. */
  axis?: { seek(position: number): void; step(direction: number): void };
  /** The page's own keys, such as `Escape` or `h`. They take precedence over the bar's. */
  keys?: Record<string, () => void>;
  /** Distinguishes the IDs of the controls from those of another bar in the page. */
  idPrefix?: string;
}

/** An SVG element as plain data. */
export interface Shape {
  tag: keyof SVGElementTagNameMap;
  attributes: Record<string, string | number>;
  children: (Shape | string)[];
}

export type ShapeAttributes = Record<string, string | number | false | null | undefined>;
export type ShapeChildren = Shape | string | false | null | undefined | ShapeChildren[];

export interface Point {
  x: number;
  y: number;
}

export interface Box extends Point {
  width: number;
  height: number;
}
