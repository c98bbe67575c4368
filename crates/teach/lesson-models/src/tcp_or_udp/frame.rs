//! What happened to one frame. A frame has no task of its own that could be traced, so its spans are built from this.

use super::{CAMERA, VIEWER};
use crate::traced_request::{Route, TracedRequest, TracedSpan};
use schism_report::request_spans::SpanKind;
use schism_trace::time::ScenarioTime;
use std::sync::Arc;

/// The part of the viewer that holds the delivered frames until they are due.
const PLAYER: &str = "player";

/// A packet that carries a frame.
#[derive(Debug, Clone, Copy)]
pub(super) struct FrameCopy {
    pub sent_at: ScenarioTime,
    /// The time at which it reaches the viewer's kernel, unless it is lost.
    pub due_at: ScenarioTime,
    pub has_arrived: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Frame {
    pub captured: ScenarioTime,
    /// The packets that carried the frame, in the order in which they were sent.
    pub copies: Vec<FrameCopy>,
    /// The time at which the kernel passed the frame to the player.
    pub delivered: Option<ScenarioTime>,
    pub shown: Option<ScenarioTime>,
}

/// What the viewer saw of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameFate {
    Shown,
    /// It was delivered, but not before it was due.
    Late,
    Lost,
}

impl Frame {
    pub(super) fn captured_at(captured: ScenarioTime) -> Frame {
        Frame {
            captured,
            copies: Vec::new(),
            delivered: None,
            shown: None,
        }
    }

    pub(super) fn fate(&self) -> FrameFate {
        match (self.shown, self.delivered) {
            (Some(_), _) => FrameFate::Shown,
            (None, Some(_)) => FrameFate::Late,
            (None, None) => FrameFate::Lost,
        }
    }
}

/// A span without its times.
struct Phase {
    kind: SpanKind,
    label: Arc<str>,
    route: Route,
}

impl Phase {
    fn new(kind: SpanKind, label: &str, route: &Route) -> Phase {
        Phase {
            kind,
            label: label.into(),
            route: route.clone(),
        }
    }

    /// Appends a span of this phase that ends at `until`, unless it would be empty.
    fn extend(&self, request: &mut TracedRequest, until: ScenarioTime) {
        if request.known_until() < until {
            self.append(request, until);
        }
    }

    fn append(&self, request: &mut TracedRequest, until: ScenarioTime) {
        request.spans.push(TracedSpan {
            kind: self.kind,
            label: self.label.clone(),
            stage: Arc::default(),
            route: self.route.clone(),
            is_retry: false,
            from: request.known_until(),
            until,
        });
    }
}

/// The phases that a frame can pass through, whose names all spans share.
pub(super) struct FrameTracer {
    awaiting_window: Phase,
    lost: Phase,
    awaiting_retransmission: Phase,
    travelling: Phase,
    held: Phase,
    delivered: Phase,
    buffered: Phase,
}

impl FrameTracer {
    pub(super) fn new() -> FrameTracer {
        let camera = Route::At(CAMERA.into());
        let link = Route::OneWay(CAMERA.into(), VIEWER.into());
        let viewer = Route::At(VIEWER.into());
        let to_player = Route::OneWay(VIEWER.into(), PLAYER.into());
        let player = Route::At(PLAYER.into());
        FrameTracer {
            awaiting_window: Phase::new(SpanKind::Queueing, "waits to be sent", &camera),
            lost: Phase::new(SpanKind::Lost, "lost", &link),
            awaiting_retransmission: Phase::new(SpanKind::Lost, "waits for retransmission", &camera),
            travelling: Phase::new(SpanKind::Distance, "travelling", &link),
            held: Phase::new(SpanKind::Queueing, "held behind lost packet", &viewer),
            delivered: Phase::new(SpanKind::Distance, "travelling", &to_player),
            buffered: Phase::new(SpanKind::Idle, "waits until due", &player),
        }
    }

    pub(super) fn trace(&self, frame: &Frame) -> TracedRequest {
        let mut request = TracedRequest {
            class: Arc::default(),
            at: frame.captured,
            ended: None,
            served: Some(frame.fate() == FrameFate::Shown),
            spans: Vec::new(),
        };

        let mut wait = &self.awaiting_window;
        for copy in &frame.copies {
            wait.extend(&mut request, copy.sent_at);
            if copy.has_arrived {
                self.travelling.extend(&mut request, copy.due_at);
                break;
            }

            self.lost.extend(&mut request, copy.due_at);
            wait = &self.awaiting_retransmission;
        }

        if let Some(delivered) = frame.delivered {
            self.held.extend(&mut request, delivered);
            self.delivered.append(&mut request, delivered);
        }
        if let Some(shown) = frame.shown {
            self.buffered.extend(&mut request, shown);
        }

        request.ended = Some(request.known_until());
        request
    }
}
