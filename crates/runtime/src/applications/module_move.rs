//! Moves a module with its data into an application of its own, so that each open work item (a saga or a job) runs in
//! exactly one of the two applications.
//!
//! For example, the module `payments` leaves the program `shop`, which is called the *monolith* here. A release of
//! `shop` replaces the module by an import. The operator then runs `imports hand-over payments`, which *marks* the open
//! sagas and jobs of the module, makes a backup, and ends the marked items. A marked item does not run. The new
//! application is restored from that backup. When the operator runs `resume` there, it *adopts* the marked items
//! (unmarks and runs them), and ends all others.
//!
//! The state of a move is the [`HandOverRecord`] inside the `ImportRecord`. The backup is made in the state "marked",
//! so a journal that is restored from it starts in that state too.
//!
//! | journal  | state      | what happens                                                     | next state |
//! |----------|------------|------------------------------------------------------------------|------------|
//! | monolith | no move    | `imports hand-over` marks the items, and records the move         | marked     |
//! | monolith | marked     | the backup is complete, and its number is recorded               | moved      |
//! | monolith | marked     | the hand-over was interrupted, and the operator repeats it       | marked     |
//! | monolith | marked     | the hand-over was interrupted, but the new application answers   | moved      |
//! | monolith | marked     | a release with the module starts, which outdates any backup      | outdated   |
//! | monolith | outdated   | `resume` in that release takes the marked items back              | no move    |
//! | monolith | outdated   | the operator repeats `imports hand-over`                         | marked     |
//! | monolith | moved      | the marked items are ended; a release with the module is refused  | moved      |
//! | restored | marked     | `resume` in the new program adopts the marked items               | no move    |
//! | restored | marked     | the monolith's program starts on the backup                      | taken back |
//! | restored | taken back | `resume` in a release with the module keeps all items             | no move    |
//! | restored | taken back | `resume` in the new program is refused                           | taken back |
//!
//! # Modules
//!
//! - [`move_out`] is `imports hand-over` in the monolith, with its checks.
//! - [`adoption`] is the step of `resume` that completes or undoes a move.
//! - [`start_checks`] notices at the start of a node that the program does not fit the journal, as when the monolith is
//!   started on the new application's backup.
//! - [`open_items`] lists the open sagas and jobs, and marks or ends them.
//! - [`moving_aggregates`] finds the aggregates that leave with the module.
//! - [`event_use`] finds the events that one side should import from the other after the move.

mod adoption;
pub(crate) mod event_use;
pub(crate) mod move_out;
mod moving_aggregates;
mod open_items;
mod start_checks;

pub(crate) use self::adoption::adopt;
pub(crate) use self::start_checks::{check_not_handed_over, note_former_program};
use crate::Backup;
use crate::calls::HandOverRecord;
use crate::command::catalog::{Catalog, Handler};

/// The result of [`ImportHandle::hand_over`](crate::ImportHandle::hand_over).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HandedOver {
    /// The backup from which the new application must be restored.
    pub backup: Backup,
    /// The number of open sagas that go on in the new application.
    pub sagas: usize,
    /// The number of jobs that will run in the new application.
    pub sends: usize,
    /// The names of up to 100 named jobs that stay here although their commands have moved. The new application cannot
    /// replace or remove them.
    pub named_sends_left: Vec<String>,
}

/// True if the program handles `command` itself, rather than importing it.
fn handles(catalog: &Catalog, command: &str) -> bool {
    catalog.handler(command).is_some_and(|handler| !matches!(handler, Handler::Imported(_)))
}

/// Counts the commands that stayed in the monolith and have a local handler in `catalog`.
fn commands_left_in(catalog: &Catalog, hand_over: &HandOverRecord) -> usize {
    hand_over.commands_left.iter().filter(|command| handles(catalog, command)).count()
}

/// True if the program with `catalog` seems to be the new application, and not the monolith.
///
/// The two programs may have a few commands in common. So a program counts as the new one if it handles at most half of
/// the commands that stayed in the monolith.
fn is_new_program(catalog: &Catalog, hand_over: &HandOverRecord) -> bool {
    2 * commands_left_in(catalog, hand_over) <= hand_over.commands_left.len()
}

/// How error messages refer to the backup of a move. `number` is zero if the move was interrupted before it recorded
/// the backup's number.
fn backup_name(number: u64) -> String {
    match number {
        0 => "the backup of the hand-over".to_owned(),
        _ => format!("backup {number}"),
    }
}
