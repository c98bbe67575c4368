// The requirements on the layout of a projected slide.

/** Returns the layout problems of the current frame. `minFontSize` is a fraction of its height. Runs in the page. */
export function findLayoutProblems(minFontSize = 0.03) {
  const problems = [];
  const { scrollWidth, scrollHeight } = document.documentElement;
  if (scrollWidth > innerWidth || scrollHeight > innerHeight) problems.push("the page scrolls");

  const earlier = [];
  for (const element of document.querySelectorAll("text")) {
    const text = element.textContent;
    const size = Number.parseFloat(getComputedStyle(element).fontSize) * element.getScreenCTM().a;
    if (size < minFontSize * innerHeight) problems.push(`too small: ${text}`);

    const box = element.getBoundingClientRect();
    const isOutside = box.left < 0 || box.top < 0 || box.right > innerWidth || box.bottom > innerHeight;
    if (isOutside) problems.push(`cut off: ${text}`);

    // The box of a line is larger than its letters.
    const tolerance = size / 3;
    for (const other of earlier) {
      const width = Math.min(box.right, other.box.right) - Math.max(box.left, other.box.left);
      const height = Math.min(box.bottom, other.box.bottom) - Math.max(box.top, other.box.top);
      if (width > tolerance && height > tolerance) problems.push(`${text} overlaps ${other.text}`);
    }
    earlier.push({ text, box });
  }
  return problems;
}
