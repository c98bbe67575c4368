//! Draws operations as intervals, for a page or a slide.

use super::order::Placed;
use super::picture::{Extent, Line, Picture};
use crate::history::Columns;
use crate::history::columns::Call;
use crate::history::visible::visible;
use crate::linearizability::Witness;
use std::fmt::Write;

/// Sizes in pixels.
const LABEL: usize = 250;
const STEP: usize = 48;
const ROW: usize = 30;
const MARGIN: usize = 16;

/// Draws a witness as a complete SVG document, with its sentence as the title. Colours carry no information that the
/// text lacks.
pub fn svg(columns: &Columns, witness: &Witness, extent: Extent) -> String {
    draw(&Picture::of_witness(columns, witness, extent), &witness.sentence)
}

/// Draws an order as a complete SVG document: from top to bottom, with a dot where each operation took effect.
pub fn order_svg(columns: &Columns, order: &[Placed], extent: Extent) -> String {
    draw(&Picture::of_order(columns, order, extent), "An order of all operations that explains every answer")
}

fn draw(picture: &Picture, title: &str) -> String {
    let Picture { lines, steps } = picture;
    let width = LABEL + STEP * (*steps).max(1) + 2 * MARGIN;
    let height = ROW * (lines.len() + 1) + 2 * MARGIN;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" \
         font-family=\"system-ui, sans-serif\" font-size=\"13\" role=\"img\">\n<title>{}</title>\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n",
        escape(title)
    );
    let place = |step: usize| LABEL + MARGIN + STEP * step + STEP / 2;
    for (at, line) in lines.iter().enumerate() {
        let top = MARGIN + ROW * at;
        let middle = top + ROW / 2 + 4;
        let bar = match line {
            Line::Bar(bar) => bar,
            Line::Mark(what, when, at) => {
                let (x, what) = (place(*at), escape(what));
                let _ = writeln!(
                    text,
                    "<g><title>{when}</title><text x=\"{MARGIN}\" y=\"{middle}\" fill=\"#a50f15\">nemesis: {what}</text>\
                     <path d=\"M{x} {top}V{}\" stroke=\"#a50f15\" stroke-dasharray=\"2 3\"/></g>",
                    height - MARGIN - ROW
                );
                continue;
            }
            Line::Gap(gap) => {
                let _ = writeln!(text, "<text x=\"{MARGIN}\" y=\"{middle}\" fill=\"#555555\">{gap}</text>");
                continue;
            }
        };
        let (from, to) = (place(bar.from), bar.to.map_or(width - MARGIN, place));
        // Writes dark, reads light; both distinct without colour.
        let reads = matches!(bar.row.call, Call::Get(_) | Call::CasMismatch { .. });
        let fill = if reads { "#9ecae1" } else { "#08519c" };
        let dash = if bar.to.is_none() { " stroke-dasharray=\"4 3\" fill-opacity=\"0.35\"" } else { "" };
        let point = bar.point.map_or(String::new(), |at| {
            format!("<circle cx=\"{}\" cy=\"{}\" r=\"5\" fill=\"#fdae6b\" stroke=\"#111111\"/>", place(at), middle - 4)
        });
        let _ = writeln!(
            text,
            "<g><title>{}</title><text x=\"{MARGIN}\" y=\"{middle}\" fill=\"#111111\">{}: {}</text>\
             <rect x=\"{from}\" y=\"{}\" width=\"{}\" height=\"{}\" rx=\"3\" fill=\"{fill}\" stroke=\"#08306b\"{dash}/>{point}</g>",
            escape(&bar.when),
            escape(&bar.who),
            escape(&bar.what),
            top + 6,
            (to - from).max(4),
            ROW - 12,
        );
    }
    let _ = writeln!(
        text,
        "<text x=\"{MARGIN}\" y=\"{}\" fill=\"#555555\">time flows to the right, not to scale</text>\n</svg>",
        MARGIN + ROW * lines.len() + ROW / 2 + 4
    );
    text
}

fn escape(text: &str) -> String {
    visible(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
