//! The page and API served to the students' phones.
//!
//! All routes are under the join code, and a wrong code gets a delayed 404. Each request carries a secret token in a
//! cookie scoped to these routes, so a phone cannot act as another student. Requests are limited in size and rate (see
//! [`roster`](super::roster)).

use super::CONNECTION_MODULE;
use super::rejection::{Rejection, read_json};
use super::roster::{MAX_STUDENTS, StudentId};
use super::shared_class::{SharedClass, acknowledgement, to_json};
use super::state::{Activity, ClassState, Record};
use crate::game::customer_view::{CustomerView, customer_view};
use crate::http_server::{ConnectionLimits, json_error_response, text_response};
use crate::voting::{BallotView, SlideNumber, Vote};
use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use rand::random;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Connection limits. A phone uses one connection for long polling and another to vote or buy, and a few more while it
/// loads the page. All phones may share one address, which still cannot exhaust the total.
pub(crate) const CONNECTION_LIMITS: ConnectionLimits = ConnectionLimits {
    max_total: 4 * MAX_STUDENTS,
    max_per_address: 3 * MAX_STUDENTS,
    max_lifetime: Duration::from_secs(40),
};
/// The delay before a 404, which slows down guessing of the join code.
const WRONG_CODE_DELAY: Duration = Duration::from_millis(500);
const COOKIE_NAME: &str = "student";
/// Long enough to finish the slides in a later week.
const COOKIE_LIFETIME_S: u32 = 30 * 24 * 60 * 60;
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The name, contents and media type of each file that the page loads.
const FILES: [(&str, &str, &str); 7] = [
    ("connection.mjs", CONNECTION_MODULE, "text/javascript"),
    ("theme.css", schism_report::html_page::THEME_CSS, "text/css"),
    ("phone.css", include_str!("../../page/class/phone.css"), "text/css"),
    (
        "phone.mjs",
        include_str!("../../page/class/phone.mjs"),
        "text/javascript",
    ),
    (
        "phone_ballot.mjs",
        include_str!("../../page/class/phone_ballot.mjs"),
        "text/javascript",
    ),
    (
        "phone_sale.mjs",
        include_str!("../../page/class/phone_sale.mjs"),
        "text/javascript",
    ),
    (
        "store_names.mjs",
        include_str!("../../page/class/store_names.mjs"),
        "text/javascript",
    ),
];

/// The state displayed on a phone.
#[derive(Serialize)]
#[serde(tag = "activity", rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) enum PhoneView<'a> {
    Slides {
        name: &'a str,
        ballot: Option<BallotView<'a>>,
    },
    Game {
        name: &'a str,
        customer: Option<CustomerView<'a>>,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct VoteRequest {
    slide: SlideNumber,
    choice: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinRequest {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BuyRequest {
    seat: String,
}

/// Returns the routes for phones, all under the join code.
pub(super) fn router(shared: &Arc<SharedClass>) -> Router {
    let code = &shared.join_code;
    let html = include_str!("../../page/class/phone.html").replace("{{code}}", code);
    let page = move || async move { text_response("text/html", html) };

    let mut router = Router::new();
    for (name, text, media_type) in FILES {
        let file = move || async move { text_response(media_type, text) };
        router = router.route(&format!("/{code}/{name}"), get(file));
    }

    router
        .route(&format!("/{code}"), get(page.clone()))
        .route(&format!("/{code}/"), get(page))
        .route(&format!("/{code}/news"), get(poll_updates))
        .route(&format!("/{code}/join"), post(join))
        .route(&format!("/{code}/vote"), post(vote))
        .route(&format!("/{code}/buy"), post(buy))
        .fallback(delayed_not_found)
        .layer(middleware::from_fn(add_security_headers))
        .with_state(Arc::clone(shared))
}

/// Makes the routes of `playground` refuse requests during the slides, whose questions its runs and texts would answer.
pub(super) fn close_during_questions(playground: Router, shared: &Arc<SharedClass>) -> Router {
    playground.route_layer(middleware::from_fn_with_state(
        Arc::clone(shared),
        refuse_during_questions,
    ))
}

async fn refuse_during_questions(State(shared): State<Arc<SharedClass>>, request: Request, next: Next) -> Response {
    const MESSAGE: &str = "The playground opens when the teacher shows the answer to the last question.";

    let is_closed = shared.with(|class| class.voting.has_questions_ahead());
    if !is_closed {
        next.run(request).await
    } else if request.method() == Method::POST {
        json_error_response(StatusCode::FORBIDDEN, MESSAGE)
    } else {
        (StatusCode::FORBIDDEN, text_response("text/plain", MESSAGE)).into_response()
    }
}

async fn add_security_headers(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    response.headers_mut().insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(CONTENT_SECURITY_POLICY),
    );
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn delayed_not_found() -> (StatusCode, &'static str) {
    sleep(WRONG_CODE_DELAY).await;
    (
        StatusCode::NOT_FOUND,
        "There is no class at this address. Copy it from the screen, in lower case.",
    )
}

/// Returns the token from the request's cookie.
fn token(request: &Request) -> Option<&str> {
    let cookies = request.headers().get(header::COOKIE)?.to_str().ok()?;
    cookies
        .split("; ")
        .find_map(|cookie| cookie.strip_prefix(COOKIE_NAME)?.strip_prefix('='))
}

/// Returns the student who sent `request`, or `None` if the sender has not joined.
fn authenticate(shared: &SharedClass, request: &Request) -> Result<Option<StudentId>, Rejection> {
    let Some(token) = token(request) else { return Ok(None) };
    Ok(shared.with(|class| class.roster.authorize(token, Instant::now()))?)
}

async fn poll_updates(State(shared): State<Arc<SharedClass>>, request: Request) -> Result<Response, Rejection> {
    let student = authenticate(&shared, &request)?;

    let view = |class: &ClassState| to_json(&student.and_then(|student| phone_view(class, student)));
    Ok(shared.poll_as_phone(request.uri(), view).await)
}

/// Returns what the phone of `student` shows, or `None` if that student has been removed.
fn phone_view(class: &ClassState, student: StudentId) -> Option<PhoneView<'_>> {
    let name = &class.roster.present(student)?.identity.name;
    Some(match class.activity {
        Activity::Slides => PhoneView::Slides {
            name,
            ballot: class.voting.ballot(student),
        },
        Activity::Game => PhoneView::Game {
            name,
            customer: customer_view(&class.game, student),
        },
    })
}

async fn join(
    State(shared): State<Arc<SharedClass>>,
    Extension(address): Extension<IpAddr>,
    request: Request,
) -> Result<Response, Rejection> {
    if authenticate(&shared, &request)?.is_some() {
        return Ok(acknowledgement());
    }

    let JoinRequest { name } = read_json(request).await?;
    let token = format!("{:032x}", random::<u128>());
    let decide = |class: &mut ClassState| Ok(Record::Join(class.roster.issue_identity(&name, &token, address)?));
    shared.commit_with(decide).await?;

    let code = &shared.join_code;
    let cookie = format!("{COOKIE_NAME}={token}; Path=/{code}; Max-Age={COOKIE_LIFETIME_S}; HttpOnly; SameSite=Strict");
    Ok(([(header::SET_COOKIE, cookie)], acknowledgement()).into_response())
}

async fn vote(State(shared): State<Arc<SharedClass>>, request: Request) -> Result<Response, Rejection> {
    let student = authenticate(&shared, &request)?.ok_or(Rejection::NotJoined)?;
    let VoteRequest { slide, choice } = read_json(request).await?;

    let decide = |class: &mut ClassState| {
        if class.activity != Activity::Slides || !class.voting.is_open(slide) {
            return Err(Rejection::VotingClosed);
        }
        Ok(Record::Vote(Vote { student, slide, choice }))
    };
    shared.commit_with(decide).await?;
    Ok(acknowledgement())
}

async fn buy(State(shared): State<Arc<SharedClass>>, request: Request) -> Result<Response, Rejection> {
    let student = authenticate(&shared, &request)?.ok_or(Rejection::NotJoined)?;
    let BuyRequest { seat } = read_json(request).await?;

    shared.update(|class| class.game.buy(student, &seat));
    Ok(acknowledgement())
}
