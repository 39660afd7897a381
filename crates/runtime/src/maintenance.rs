//! Maintenance: the work that keeps a journal small, backed up and up to date, and that looks after personal data.
//!
//! Most of this work runs in background tasks or during the start of a node, which `node/start` arranges. The rest runs
//! when an operator asks for it, such as a backup or a rotation of keys.
//!
//! Removing old data:
//! - [`retention`]: forgets the old events of streams that have ended or begun again, and compacts the history.
//! - [`database_checkpoint`]: stores a checkpoint in the database that has the log, so that the log can be cut.
//! - [`open_work`]: finds the age of the oldest unfinished work, which limits the cleaning of a table of commands.
//!
//! Protecting data:
//! - [`backups`]: makes backups, on request or by a schedule.
//! - [`people`]: checks and rotates the keys of personal data, and makes sure that a restore undoes no erasure.
//!
//! Running a new release:
//! - [`upgrades`]: activates newer engine versions.
//! - [`rehearsal`]: finds the open sagas and sends that this build cannot run.
//! - [`unknown_events`]: finds the recorded events that this build does not know.
//!
//! Two small modules serve the others:
//! - [`own_effect`]: commits the effects of maintenance tasks.
//! - [`part`]: what maintenance does when the node shuts down.

pub(crate) mod backups;
pub(crate) mod database_checkpoint;
pub(crate) mod open_work;
mod own_effect;
mod part;
pub(crate) mod people;
pub(crate) mod rehearsal;
pub(crate) mod retention;
pub(crate) mod unknown_events;
pub(crate) mod upgrades;
