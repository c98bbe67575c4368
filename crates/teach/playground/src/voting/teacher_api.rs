//! The projected slides and their API. Both are served by the playground server, which accepts only local connections.

use super::{AskedQuestion, Questions, SlideNumber, Step, Tally};
use crate::class::rejection::{Rejection, read_json};
use crate::class::shared_class::{SharedClass, acknowledgement, to_json};
use crate::class::state::{ClassState, Record};
use crate::class::{CONNECTION_MODULE, Invitation};
use crate::http_server::first_class::{self, SlidesError, slides_response};
use crate::http_server::text_response;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use schism_report::slides::{Deck, Presentation};
use schism_run::System;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

const ENTRY_MODULE: &str = "#class/slides.mjs";
const MODULES: [(&str, &str); 4] = [
    (ENTRY_MODULE, include_str!("../../page/class/slides.mjs")),
    ("#class/connection.mjs", CONNECTION_MODULE),
    (
        "#class/voting_player.mjs",
        include_str!("../../page/class/voting_player.mjs"),
    ),
    (
        "#class/voting_screen.mjs",
        include_str!("../../page/class/voting_screen.mjs"),
    ),
];

#[derive(Clone)]
struct SlidesEndpoint {
    shared: Arc<SharedClass>,
    deck: Arc<Deck>,
    /// The page. It is built on the first request, so that its simulations delay nothing else.
    html: Arc<OnceCell<String>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct VotingView<'a> {
    join_code: &'a str,
    students: usize,
    last_class_step: Option<Step>,
    tallies: BTreeMap<SlideNumber, Tally>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ShowRequest {
    /// Keeps a page that is left over from an earlier class from revealing answers in this one.
    join_code: String,
    step: Option<Step>,
}

/// Returns the teacher's routes for the slides of `deck`.
pub(crate) fn router(shared: &Arc<SharedClass>, deck: Deck, invitation: &Invitation) -> Router {
    let invitation = to_json(invitation);
    let serve_invitation = move || async move { text_response("application/json", invitation) };

    Router::new()
        .route(first_class::PATH, get(Redirect::temporary("/class")))
        .route("/class", get(serve_page))
        .route("/class/invitation", get(serve_invitation))
        .route("/class/news", get(poll_updates))
        .route("/class/show", post(show_step))
        .route("/class/votes.csv", get(serve_csv))
        .with_state(SlidesEndpoint {
            shared: Arc::clone(shared),
            deck: Arc::new(deck),
            html: Arc::default(),
        })
}

async fn serve_page(State(endpoint): State<SlidesEndpoint>) -> Result<Response, SlidesError> {
    let html = endpoint.html.get_or_try_init(|| build_page(&endpoint)).await?;
    Ok(slides_response(html))
}

async fn build_page(endpoint: &SlidesEndpoint) -> Result<String, SlidesError> {
    let deck = Arc::clone(&endpoint.deck);
    let presentation = spawn_blocking(move || deck.present(&System::all_in_process(), deck.seed())).await??;

    endpoint
        .shared
        .commit(Record::Questions(questions_of(&presentation)))
        .await?;
    Ok(spawn_blocking(move || presentation.to_served_html(&MODULES, ENTRY_MODULE)).await?)
}

fn questions_of(presentation: &Presentation) -> Questions {
    let mut questions = Questions::new();
    for (number, slide) in (1..).zip(&presentation.slides) {
        let Some(question) = &slide.question else { continue };
        let asked = AskedQuestion {
            prompt: slide.heading.clone(),
            choices: question.choices.clone(),
            answer: question.answer,
        };
        questions.insert(number, asked);
    }
    questions
}

async fn poll_updates(State(SlidesEndpoint { shared, .. }): State<SlidesEndpoint>, uri: Uri) -> Response {
    let view = |class: &ClassState| {
        to_json(&VotingView {
            join_code: &shared.join_code,
            students: class.roster.count(),
            last_class_step: class.voting.last_class_step,
            tallies: class.voting.tallies(),
        })
    };
    shared.poll_as_projector(&uri, view).await
}

async fn show_step(State(endpoint): State<SlidesEndpoint>, request: Request) -> Result<Response, Rejection> {
    let ShowRequest { join_code, step } = read_json(request).await?;
    if join_code != endpoint.shared.join_code {
        return Err(Rejection::OtherClass);
    }

    endpoint.shared.commit(Record::ShowSlides(step)).await?;
    Ok(acknowledgement())
}

async fn serve_csv(State(endpoint): State<SlidesEndpoint>) -> Response {
    let mut table = Vec::new();
    let result = endpoint
        .shared
        .with(|class| class.voting.write_csv(&class.roster, &mut table));
    result.expect("writing to memory succeeds");

    let headers = [(header::CONTENT_DISPOSITION, "attachment; filename=\"votes.csv\"")];
    (headers, text_response("text/csv", table)).into_response()
}
