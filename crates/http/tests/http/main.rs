//! Tests of the HTTP interface on real nodes.

mod admin;
mod bodies;
mod callers;
mod calls;
mod client;
mod clock;
mod fuzz;
mod history;
mod layers;
mod logging;
mod nesting;
mod origins;
mod pages;
mod peers;
mod principals;
mod queries;
mod rates;
mod sagas;
mod serving;
mod shop;
mod startup_listener;
mod statuses;
mod store;
mod stream;
mod unread;
mod wait;
