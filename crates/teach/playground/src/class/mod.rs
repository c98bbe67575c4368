//! A class whose students join once with their phones, and then [vote](crate::voting) and play the [game](crate::game).
//!
//! * [`roster`]: the students and their rate limits.
//! * [`journal`]: the file from which a restarted server continues.
//! * [`state`]: the state of the class, and the records that change it.
//! * [`shared_class`]: that state behind a lock, with notifications of its changes.
//! * [`phone_api`]: the routes that are exposed to the room's network.
//! * [`routes`]: all routes of a class, for the teacher and for the phones.
//! * [`rejection`]: the errors of requests.

#![allow(clippy::disallowed_methods, reason = "a class runs in real time")]

pub(crate) mod journal;
pub(crate) mod phone_api;
pub(crate) mod rejection;
pub(crate) mod roster;
pub(crate) mod routes;
pub(crate) mod shared_class;
pub(crate) mod state;

use qrcode::QrCode;
use qrcode::render::svg;
use serde::Serialize;

/// The module with which all pages of a class reach the server.
pub(crate) const CONNECTION_MODULE: &str = include_str!("../../page/class/connection.mjs");

/// The join URL, as text and as an `<svg>` element.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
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
