//! The slides of the first class without votes, to which the header links.

use super::{site_header, text_response};
use crate::class::rejection::Rejection;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use schism_report::html_page::escape_html;
use schism_report::slides::{Deck, DeckError};
use schism_run::System;
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::task::{JoinError, spawn_blocking};

/// The path of the link. In the static site, it is a file.
pub(crate) const PATH: &str = "/first-class.html";

/// The reason why slides cannot be shown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SlidesError {
    #[error(transparent)]
    Deck(#[from] DeckError),
    #[error(transparent)]
    Commit(#[from] Rejection),
    #[error("a simulation panicked; see the server's terminal for details")]
    Panic(#[from] JoinError),
}

/// Returns the route of the page. It is built on the first request, so that its simulations delay nothing else.
pub(crate) fn router() -> Router {
    Router::new().route(PATH, get(serve_page)).with_state(Arc::default())
}

async fn serve_page(State(html): State<Arc<OnceCell<String>>>) -> Result<Response, SlidesError> {
    let html = html.get_or_try_init(build_page).await?;
    Ok(slides_response(html))
}

async fn build_page() -> Result<String, SlidesError> {
    let deck = Deck::first_class();
    let presentation = spawn_blocking(move || deck.present(&System::all_in_process(), deck.seed())).await??;
    let html = spawn_blocking(move || presentation.to_html()).await?;
    Ok(site_header::add_to_slides(&html))
}

/// Returns the response for a page of slides.
pub(crate) fn slides_response(html: &str) -> Response {
    // The page declares the rest of its policy.
    let headers = [(header::CONTENT_SECURITY_POLICY, "frame-ancestors 'none'")];
    (headers, text_response("text/html", html.to_owned())).into_response()
}

impl IntoResponse for SlidesError {
    fn into_response(self) -> Response {
        let lines: Vec<String> = self.to_string().lines().map(escape_html).collect();
        let html = include_str!("../../page/class/slides_error.html").replace("{{error}}", &lines.join("\n"));
        (StatusCode::INTERNAL_SERVER_ERROR, text_response("text/html", html)).into_response()
    }
}
