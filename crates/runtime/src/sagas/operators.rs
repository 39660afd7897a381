//! What operators and programs can ask about sagas, and how they repair or cancel them.
//!
//! The command line and the dashboard use the same methods as a program. For example, an operator groups the paused
//! sagas by their error, reads the status of one saga, and then retries the whole group. The methods work on any node,
//! since they read and write only the journal. `docs/operate/background-work.md` is the guide for operators.
//!
//! Begin with [`handle`], which has the two entry types: `Sagas` for all sagas, and `SagaHandle` for one.
//!
//! Reading one saga:
//!
//! - [`summary`] describes a saga from its record alone, without reading its events.
//! - [`status`] adds the input and the answer, and [`step_status`] the steps.
//! - [`decoding`] shows a single event of a saga as JSON.
//!
//! Changing one saga:
//!
//! - [`repair`] lets a paused or stuck saga go on, and answers a step in place of the application that runs it.
//!
//! Finding sagas:
//!
//! - [`filter`] says which sagas are wanted. [`search`] returns pages of them, and groups them by their error.
//! - [`words`] lets the journal skip sagas that lack a text.
//! - [`awaited`] says what a listed saga waits for.
//! - [`seen`] limits the repair of a group to the sagas that were in it when the operator looked.
//!
//! For other tools:
//!
//! - [`run_export`] exports a run and replays it in a test, and [`incident`] is the file that carries the run.
//! - [`causation`] has the facts about a saga for the tree of causes and consequences.
//! - [`outlines`] has the outline of a saga's function, which the dashboard draws.

mod awaited;
pub(crate) mod causation;
pub(crate) mod decoding;
pub(crate) mod filter;
pub(crate) mod handle;
pub(crate) mod incident;
pub(crate) mod outlines;
pub(crate) mod repair;
pub(crate) mod run_export;
pub(crate) mod search;
pub(crate) mod seen;
pub(crate) mod status;
pub(crate) mod step_status;
pub(crate) mod summary;
pub(super) mod words;
