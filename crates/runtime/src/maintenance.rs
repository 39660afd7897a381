//! Maintenance: the work that keeps a journal small, backed up and up to date, and that looks after personal data.
//!
//! Most of this work runs in background tasks or while a node starts; `node/start` sets up both. The rest runs when an
//! operator asks for it, such as a backup or a rotation of keys.
//!
//! Removing old data:
//! - [`retention`]: forgets the old events of a stream that the program has closed with `end` or `begin_again`, and
//!   compacts the history.
//! - [`database_checkpoint`]: if the log is kept in a database, stores a checkpoint there too, so that old log records
//!   can be deleted.
//! - [`open_work`]: finds the age of the oldest unfinished work, so that the command table in the program's own
//!   database keeps the rows that this work may need.
//!
//! Protecting data:
//! - [`backups`]: makes backups, on request or by a schedule.
//! - [`people`]: checks and rotates the keys of personal data, and makes sure that a restore undoes no erasure.
//! - [`tenants`]: gives streams and people to a tenant, and removes what a tenant has.
//!
//! Running a new release:
//! - [`upgrades`]: activates newer engine versions.
//! - [`rehearsal`]: finds the open sagas and jobs that this build cannot run.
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
pub(crate) mod tenants;
pub(crate) mod upgrades;
