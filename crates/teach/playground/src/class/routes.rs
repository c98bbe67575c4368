//! Combines the routes of the slides, the game and the phones.

use super::shared_class::SharedClass;
use super::{Invitation, phone_api};
use crate::http_server::{Backend, student_router};
use crate::{game, voting};
use axum::Router;
use schism_report::slides::Deck;
use std::net::SocketAddr;
use std::sync::Arc;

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
