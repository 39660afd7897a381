//! Views: the read models that a node builds from the events of its journal.
//!
//! To *fold* an event is to apply it to a view. There are three kinds of view: a projection keeps its state in memory,
//! a table keeps rows in a database, and the indexes of an aggregate list its states in files.
//! For example, the projection `sales` adds up the pieces of all `Taken` events,
//! and a query reads the sum without reading any event.
//!
//! A node can normally rebuild a view by folding all events again. That is no longer possible once retention has
//! *forgotten* (deleted) some of the view's events: the stored view is then their only trace. Much of the code here
//! exists so that a node neither loses such a view nor serves a wrong one.
//!
//! The modules, in reading order:
//! - [`projections`] folds events into states in memory, and saves those states in checkpoints.
//! - [`tables`] folds events into the rows of a database, and runs the queries on them.
//! - [`states`] reads single aggregates, and lists them by their indexes.
//! - [`indexes`] keeps those indexes. They need no forgotten events, so the next four modules do not concern them.
//! - [`provenance`] records which journal and which code a view came from, and which events the view lacks.
//! - [`known_views`] refuses a release whose new views would lack forgotten events.
//! - [`stored_view`] is the common interface to the files of a projection and of a table.
//! - [`copies`] copies those files into backups and to other members, if a rebuild would lack forgotten events.
//! - [`panics`] catches panics in the program's folds, and in the encoding and decoding of its states.
//!
//! The guide for users is `docs/guide/read-models.md`.

pub(crate) mod copies;
pub(crate) mod indexes;
pub(crate) mod known_views;
pub(crate) mod panics;
mod part;
pub(crate) mod projections;
pub(crate) mod provenance;
pub(crate) mod states;
pub(crate) mod stored_view;
pub(crate) mod tables;
