//! SVG timelines of operations.

use super::merge_linearizations::LinearizationPoint;
use super::text_timeline::{Timeline, TimelineDetail, TimelineRow};
use crate::history::ColumnarHistory;
use crate::history::columnar::RegisterCall;
use crate::history::text_escaping::escape_control_chars;
use crate::linearizability::Witness;
use std::fmt::Write;

/// Dimensions, in pixels.
const LABEL_WIDTH: usize = 250;
const STEP_WIDTH: usize = 48;
const ROW_HEIGHT: usize = 30;
const MARGIN: usize = 16;

/// Renders a witness as a complete SVG document, titled with its explanation. No information is conveyed by colour
/// alone.
pub fn witness_svg(columns: &ColumnarHistory, witness: &Witness, detail: TimelineDetail) -> String {
    render_svg(&Timeline::from_witness(columns, witness, detail), &witness.explanation)
}

/// Renders a linearization as a complete SVG document, from top to bottom, with a dot at each linearization point.
pub fn linearization_svg(columns: &ColumnarHistory, order: &[LinearizationPoint], detail: TimelineDetail) -> String {
    render_svg(
        &Timeline::from_linearization(columns, order, detail),
        "A linearization of all operations",
    )
}

fn render_svg(timeline: &Timeline, title: &str) -> String {
    let Timeline { lines, steps } = timeline;
    let width = LABEL_WIDTH + STEP_WIDTH * (*steps).max(1) + 2 * MARGIN;
    let height = ROW_HEIGHT * (lines.len() + 1) + 2 * MARGIN;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" \
         font-family=\"system-ui, sans-serif\" font-size=\"13\" role=\"img\">\n<title>{}</title>\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n",
        escape(title)
    );
    let x_of = |step: usize| LABEL_WIDTH + MARGIN + STEP_WIDTH * step + STEP_WIDTH / 2;
    for (at, line) in lines.iter().enumerate() {
        let top = MARGIN + ROW_HEIGHT * at;
        let middle = top + ROW_HEIGHT / 2 + 4;
        let bar = match line {
            TimelineRow::Bar(bar) => bar,
            TimelineRow::Nemesis(name, time_text, at) => {
                let (x, name) = (x_of(*at), escape(name));
                let _ = writeln!(
                    text,
                    "<g><title>{time_text}</title><text x=\"{MARGIN}\" y=\"{middle}\" fill=\"#a50f15\">nemesis: {name}</text>\
                     <path d=\"M{x} {top}V{}\" stroke=\"#a50f15\" stroke-dasharray=\"2 3\"/></g>",
                    height - MARGIN - ROW_HEIGHT
                );
                continue;
            }
            TimelineRow::Gap(gap) => {
                let _ = writeln!(
                    text,
                    "<text x=\"{MARGIN}\" y=\"{middle}\" fill=\"#555555\">{gap}</text>"
                );
                continue;
            }
        };
        let (from, to) = (x_of(bar.from), bar.to.map_or(width - MARGIN, x_of));
        // Writes are dark and reads are light, so they remain distinct in greyscale.
        let reads = matches!(bar.row.call, RegisterCall::Get(_) | RegisterCall::CasMismatch { .. });
        let fill = if reads { "#9ecae1" } else { "#08519c" };
        let dash = if bar.to.is_none() {
            " stroke-dasharray=\"4 3\" fill-opacity=\"0.35\""
        } else {
            ""
        };
        let point = bar.point.map_or(String::new(), |at| {
            format!(
                "<circle cx=\"{}\" cy=\"{}\" r=\"5\" fill=\"#fdae6b\" stroke=\"#111111\"/>",
                x_of(at),
                middle - 4
            )
        });
        let _ = writeln!(
            text,
            "<g><title>{}</title><text x=\"{MARGIN}\" y=\"{middle}\" fill=\"#111111\">{}: {}</text>\
             <rect x=\"{from}\" y=\"{}\" width=\"{}\" height=\"{}\" rx=\"3\" fill=\"{fill}\" stroke=\"#08306b\"{dash}/>{point}</g>",
            escape(&bar.times),
            escape(&bar.client),
            escape(&bar.description),
            top + 6,
            (to - from).max(4),
            ROW_HEIGHT - 12,
        );
    }
    let _ = writeln!(
        text,
        "<text x=\"{MARGIN}\" y=\"{}\" fill=\"#555555\">time flows to the right, not to scale</text>\n</svg>",
        MARGIN + ROW_HEIGHT * lines.len() + ROW_HEIGHT / 2 + 4
    );
    text
}

fn escape(text: &str) -> String {
    escape_control_chars(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
