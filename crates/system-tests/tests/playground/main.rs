//! Tests of the playground's engine, server and game, with only the two stores.

mod engine;
mod game;
mod http_server;
mod requests;

use schism_playground::engine::Engine;

const ENGINE: Engine = Engine::STORES_ONLY;
