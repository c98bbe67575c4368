//! The teacher's page and API. Both are served by the playground server, which accepts only local connections.

use super::players::Players;
use super::sale_round::{BreakableComponent, Round};
use super::teacher_view::teacher_view;
use super::{Store, round_runner};
use crate::class::rejection::{Rejection, read_json};
use crate::class::shared_class::{SharedClass, acknowledgement, to_json};
use crate::class::state::{ClassState, Record};
use crate::class::{CONNECTION_MODULE, Invitation};
use crate::http_server::{json_error_response, text_response, with_site_url};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use schism_report::command_name;
use schism_report::compare::compare_runs;
use schism_report::html::render_html_report;
use schism_report::html_page::{csp_inline_script_sources, escape_html};
use serde::Deserialize;
use std::sync::Arc;

const MODULES: [(&str, &str); 5] = [
    ("/connection.mjs", CONNECTION_MODULE),
    ("/projector.mjs", include_str!("../../page/class/projector.mjs")),
    ("/sale_diagram.mjs", include_str!("../../page/class/sale_diagram.mjs")),
    ("/sale_results.mjs", include_str!("../../page/class/sale_results.mjs")),
    ("/store_names.mjs", include_str!("../../page/class/store_names.mjs")),
];
const PROJECTOR_HTML: &str = include_str!("../../page/class/projector.html");

/// An action requested by the teacher's page.
#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
enum TeacherAction {
    /// Makes the phones show the game.
    Show,
    /// Starts a round.
    Begin { store: Store },
    /// Ends the round early.
    End,
    /// Discards the round so that players can join the next one.
    Clear,
    /// Partitions the sites, or heals the partition.
    Cable,
    /// Crashes or restarts a server.
    Server { name: String },
    /// Replays the round with the other store.
    Replay,
    /// Adds or removes the keyboard players.
    Keyboard,
    /// Adds or removes the bots.
    Bots,
    /// Buys the seat on sale for a keyboard player.
    Buy { player: u32 },
    /// Removes a player.
    Remove { player: u32 },
}

/// Returns the teacher's routes. `site_url` is the target of copied links.
pub(crate) fn router(shared: &Arc<SharedClass>, invitation: &Invitation, site_url: &str) -> Router {
    let html = PROJECTOR_HTML
        .replace(
            "{{address}}",
            &escape_html(invitation.url.trim_start_matches("http://")),
        )
        .replace("{{qr}}", &invitation.qr_code);
    let html = with_site_url(&html, site_url);

    let static_file = |media_type, text: &'static str| get(move || async move { text_response(media_type, text) });
    let mut router = Router::new();
    for (path, source) in MODULES {
        router = router.route(path, static_file("text/javascript", source));
    }

    router
        .route("/game", get(move || async move { projector_response(html) }))
        .route(
            "/projector.css",
            static_file("text/css", include_str!("../../page/class/projector.css")),
        )
        .route("/game/news", get(poll_updates))
        .route("/game/act", post(handle_action))
        .route("/game/round.toml", get(serve_recording))
        .route("/game/runs", get(serve_html_report))
        .with_state(Arc::clone(shared))
}

/// Returns the teacher's page, with a content security policy that allows its import map.
fn projector_response(html: String) -> Response {
    let policy = format!(
        "default-src 'none'; script-src 'self' {}; style-src 'self'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        csp_inline_script_sources(PROJECTOR_HTML)
    );
    let headers = [(header::CONTENT_SECURITY_POLICY, policy)];
    (headers, text_response("text/html", html)).into_response()
}

async fn poll_updates(State(shared): State<Arc<SharedClass>>, uri: Uri) -> Response {
    shared
        .poll_as_projector(&uri, |class| to_json(&teacher_view(class)))
        .await
}

async fn handle_action(State(shared): State<Arc<SharedClass>>, request: Request) -> Result<Response, Rejection> {
    let action = read_json(request).await?;
    match action {
        TeacherAction::Show => shared.commit(Record::ShowGame).await?,
        TeacherAction::Begin { store } => {
            shared.commit(Record::ShowGame).await?;
            shared.update(ClassState::admit_players);
            round_runner::start_round(&shared, store)?;
        }
        TeacherAction::Replay => round_runner::replay_round(&shared),
        TeacherAction::Clear => shared.update(|class| round_runner::discard_round(&mut class.game)),
        TeacherAction::End => shared.update_round(Round::close),
        TeacherAction::Cable => shared.update_round(|round| round.toggle(BreakableComponent::Cable)),
        TeacherAction::Server { name } => shared.update_round(|round| round.toggle(BreakableComponent::Server(name))),
        TeacherAction::Buy { player } => shared.update_round(|round| round.buy_current_seat(player)),
        TeacherAction::Keyboard => change_players(&shared, Players::toggle_keyboard),
        TeacherAction::Bots => change_players(&shared, Players::toggle_bots),
        TeacherAction::Remove { player } => remove_player(&shared, player).await?,
    }
    Ok(acknowledgement())
}

fn change_players(shared: &SharedClass, change: impl FnOnce(&mut Players)) {
    shared.update(|class| {
        change(&mut class.game.players);
        class.admit_players();
    });
}

/// Removes a player. A student also leaves the class, and can join again under another name.
async fn remove_player(shared: &SharedClass, id: u32) -> Result<(), Rejection> {
    shared.update_round(|round| round.anonymize(id));

    let student = shared.with(|class| class.game.players.iter().find(|player| player.id == id)?.student());
    match student {
        Some(student) => shared.commit(Record::Remove(student)).await?,
        None => change_players(shared, |players| players.remove(id)),
    }
    Ok(())
}

/// Serves the round as a recording that replays with the same digest.
async fn serve_recording(State(shared): State<Arc<SharedClass>>) -> Response {
    let runs = shared.with(|class| Arc::clone(&class.game.runs));
    let Some(run) = runs.first() else {
        return json_error_response(StatusCode::NOT_FOUND, "no round has been played");
    };

    let disposition = format!("attachment; filename=\"{}.toml\"", run.spec.settings.name);
    (
        [(header::CONTENT_DISPOSITION, disposition)],
        text_response("application/toml", run.to_recording().to_toml()),
    )
        .into_response()
}

/// Serves the HTML viewer for the round's runs.
async fn serve_html_report(State(shared): State<Arc<SharedClass>>) -> Response {
    let runs = shared.with(|class| Arc::clone(&class.game.runs));
    let html = tokio::task::spawn_blocking(move || {
        let name = &runs.first()?.spec.settings.name;
        let comparison = (runs.len() > 1).then(|| compare_runs(runs.to_vec()));
        Some(render_html_report(
            &runs,
            comparison.as_ref(),
            &format!("{} replay {name}.toml", command_name()),
        ))
    });

    match html.await {
        Ok(Some(html)) => text_response("text/html", html),
        _ => json_error_response(StatusCode::NOT_FOUND, "no round has been played"),
    }
}
