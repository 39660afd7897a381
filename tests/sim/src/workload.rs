//! The program that uses every durable feature at once, with its clients, its operator and the systems that it calls.
//!
//! A seed selects the [features](features::Feature). In go the requests of the clients. Out come their answers, the
//! [history](history::History) of all effects that counted, and what has reached the [world](world::World). The
//! invariants compare these with each other and with what the nodes show.

pub(crate) mod accounts;
pub(crate) mod charges;
pub(crate) mod coverage;
pub(crate) mod database;
pub(crate) mod exports;
pub(crate) mod features;
pub(crate) mod fulfilment;
pub(crate) mod history;
pub(crate) mod leases;
pub(crate) mod lists;
pub(crate) mod lockers;
pub(crate) mod meters;
pub(crate) mod names;
pub(crate) mod operator;
pub(crate) mod parcels;
pub(crate) mod passes;
pub(crate) mod pauses;
pub(crate) mod program;
pub(crate) mod reads;
pub(crate) mod refunds;
pub(crate) mod releases;
pub(crate) mod renewals;
pub(crate) mod requests;
pub(crate) mod tenants;
pub(crate) mod world;
