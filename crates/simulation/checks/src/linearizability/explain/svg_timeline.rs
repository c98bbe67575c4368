//! SVG timelines of operations.

use super::merge_linearizations::LinearizationPoint;
use super::text_timeline::{Bar, Timeline, TimelineDetail, TimelineRow};
use crate::history::ColumnarHistory;
use crate::history::columnar::RegisterCall;
use crate::history::text_escaping::escape_control_chars;
use crate::linearizability::Witness;

/// Dimensions, in pixels.
const LABEL_WIDTH: usize = 250;
const STEP_WIDTH: usize = 48;
const ROW_HEIGHT: usize = 30;
const MARGIN: usize = 16;
const BAR_PADDING: usize = 6;
const MIN_BAR_WIDTH: usize = 4;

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
    // The extra row holds the note about the time axis.
    let height = ROW_HEIGHT * (lines.len() + 1) + 2 * MARGIN;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" \
         height=\"{height}\" font-family=\"system-ui, sans-serif\" font-size=\"13\" role=\"img\">\n<title>{}</title>\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n",
        escape(title)
    );

    for (row, line) in lines.iter().enumerate() {
        text += &match line {
            TimelineRow::Bar(bar) => render_bar(bar, row, width),
            TimelineRow::Nemesis { name, time, step } => format!(
                "<g><title>{time}</title><text x=\"{MARGIN}\" y=\"{y}\" fill=\"#a50f15\">nemesis: {name}</text>\
                 <path d=\"M{x} {top}V{bottom}\" stroke=\"#a50f15\" stroke-dasharray=\"2 3\"/></g>\n",
                name = escape(name),
                x = x_of(*step),
                y = baseline_of(row),
                top = top_of(row),
                bottom = top_of(lines.len()),
            ),
            TimelineRow::Gap(gap) => render_note(gap, row),
        };
    }

    text += &render_note("time flows to the right, not to scale", lines.len());
    text + "</svg>\n"
}

/// Renders an operation in the given row. If it is indeterminate, its bar is dashed and extends to the right margin.
fn render_bar(bar: &Bar, row: usize, image_width: usize) -> String {
    let from = x_of(bar.from);
    let to = bar.to.map_or(image_width - MARGIN, x_of);

    // Writes are dark and reads are light, so they remain distinct in greyscale.
    let reads = matches!(bar.row.call, RegisterCall::Get(_) | RegisterCall::CasMismatch { .. });
    let fill = if reads { "#9ecae1" } else { "#08519c" };
    let dash = if bar.to.is_none() {
        " stroke-dasharray=\"4 3\" fill-opacity=\"0.35\""
    } else {
        ""
    };
    let point = match bar.point {
        Some(step) => format!(
            "<circle cx=\"{}\" cy=\"{}\" r=\"5\" fill=\"#fdae6b\" stroke=\"#111111\"/>",
            x_of(step),
            top_of(row) + ROW_HEIGHT / 2
        ),
        None => String::new(),
    };

    format!(
        "<g><title>{times}</title><text x=\"{MARGIN}\" y=\"{baseline}\" fill=\"#111111\">{client}: {description}</text>\
         <rect x=\"{from}\" y=\"{top}\" width=\"{width}\" height=\"{height}\" rx=\"3\" fill=\"{fill}\" \
         stroke=\"#08306b\"{dash}/>{point}</g>\n",
        times = escape(&bar.times),
        baseline = baseline_of(row),
        client = escape(&bar.client),
        description = escape(&bar.description),
        top = top_of(row) + BAR_PADDING,
        width = (to - from).max(MIN_BAR_WIDTH),
        height = ROW_HEIGHT - 2 * BAR_PADDING,
    )
}

fn render_note(note: &str, row: usize) -> String {
    let y = baseline_of(row);
    format!("<text x=\"{MARGIN}\" y=\"{y}\" fill=\"#555555\">{note}</text>\n")
}

fn x_of(step: usize) -> usize {
    LABEL_WIDTH + MARGIN + STEP_WIDTH * step + STEP_WIDTH / 2
}

fn top_of(row: usize) -> usize {
    MARGIN + ROW_HEIGHT * row
}

fn baseline_of(row: usize) -> usize {
    top_of(row) + ROW_HEIGHT / 2 + 4
}

fn escape(text: &str) -> String {
    escape_control_chars(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
