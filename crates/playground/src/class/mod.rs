//! A class whose students join once with their phones, and then [vote](crate::voting) and play the [game](crate::game).
//!
//! * [`roster`]: the students and their rate limits.
//! * [`journal`]: the file from which a restarted server continues.
//! * [`state`]: the state of the class, and the records that change it.
//! * [`shared_class`]: that state behind a lock, with notifications of its changes.
//! * [`phone_api`]: the routes that are exposed to the room's network.
//! * [`rejection`]: the errors of requests.

#![allow(clippy::disallowed_methods, reason = "a class runs in real time")]

pub(crate) mod journal;
pub(crate) mod phone_api;
pub(crate) mod rejection;
pub(crate) mod roster;
pub(crate) mod shared_class;
pub(crate) mod state;

use crate::http_server::{Backend, student_router};
use crate::{game, voting};
use axum::Router;
use qrcode::QrCode;
use qrcode::render::svg;
use schism_slides::Deck;
use serde::Serialize;
use shared_class::SharedClass;
use std::net::SocketAddr;
use std::sync::Arc;

/// The module with which all pages of a class reach the server.
pub(crate) const CONNECTION_MODULE: &str = include_str!("../../page/class/connection.mjs");

/// The join URL, as text and as an `<svg>` element.
#[derive(Serialize)]
pub(crate) struct Invitation {
    pub url: String,
    pub qr_code: String,
}

impl Invitation {
    fn new(url: String) -> Invitation {
        let code = QrCode::new(&url).expect("the URL fits in a QR code");
        let document = code.render::<svg::Color>().min_dimensions(200, 200).build();
        let qr_code = match document.split_once("?>") {
            Some((_declaration, element)) => element.to_owned(),
            None => document,
        };
        Invitation { url, qr_code }
    }
}

/// The URLs and HTTP routers of a class.
pub(crate) struct ClassRoutes {
    /// The URL for phones, including the join code.
    pub join_url: String,
    /// The URL of the playground to which copied links point.
    pub site_url: String,
    /// The teacher's routes. Must be served only to the local machine.
    pub teacher: Router,
    /// The routes served to the room's network.
    pub phones: Router,
}

impl ClassRoutes {
    /// Phones connect to `address`, where they also find the playground unless it is hosted at `site_url`.
    pub(crate) fn new(
        shared: &Arc<SharedClass>,
        deck: Deck,
        backend: Backend,
        address: SocketAddr,
        site_url: Option<&str>,
    ) -> ClassRoutes {
        let code = &shared.join_code;
        let invitation = Invitation::new(format!("http://{address}/{code}"));

        let mut phones = phone_api::router(shared);
        if site_url.is_none() {
            let playground = student_router(backend, &format!("/{code}/playground"));
            phones = phones.merge(phone_api::close_during_questions(playground, shared));
        }

        let site_url = match site_url {
            Some(site_url) => site_url.to_owned(),
            None => format!("{}/playground/", invitation.url),
        };
        let slides = voting::teacher_api::router(shared, deck, &invitation);
        let game = game::teacher_api::router(shared, &invitation, &site_url);

        ClassRoutes {
            join_url: invitation.url,
            site_url,
            teacher: slides.merge(game),
            phones,
        }
    }
}
