//! Declares what differs between a command and a delivery (of an event to a subscriber) while a transaction becomes an
//! effect.
//!
//! [`HandlerRun`] has the differences that are plain data, and [`Author`] those that are code.
//!
//! | | a command | a delivery |
//! |---|---|---|
//! | the answer | is recorded, and has the size limit of an event | has none |
//! | the cause of its jobs | comes from the work item that runs or calls it, if any | comes from the delivered event |
//! | other commands wait for its tag | joins their queue | does not queue |

use std::time::Duration;

use catga_vocabulary::{Fault, NotedRead, Staged, StreamName, Tx};

use crate::command::Commands;
use crate::command::jobs::JobOrigin;
use crate::command::jobs::names::Replaced;
use crate::command::read_models::Guards;

/// The facts about one finished run of a command's handler or of a subscriber.
pub(crate) struct HandlerRun<'a> {
    pub(crate) commands: &'a Commands,
    /// The name of the command; `None` for a delivery.
    pub(crate) command: Option<&'static str>,
    /// The deadline of the command; `None` for a delivery.
    pub(crate) until: Option<Duration>,
    /// False if a command's handler has returned a rejection or a fault. Always true for a delivery, since a subscriber
    /// that fails gets no effect.
    pub(crate) has_succeeded: bool,
    /// What the handler has read outside of its `Tx`.
    pub(crate) reads: &'a [NotedRead],
}

/// The command or the delivery whose transaction becomes an effect.
///
/// [`from_tx`](super::from_tx) calls the methods in the order in which they are declared.
pub(crate) trait Author {
    /// Why the transaction does not become an effect.
    type Error: From<Fault>;

    /// The id of the work item whose handler has run, if any.
    fn work(&self) -> Option<&str> {
        None
    }

    /// Checks `tx` before the rules that read its jobs and guards.
    fn admit_tx(&self, tx: &Tx) -> impl Future<Output = Result<(), Self::Error>>;

    /// Waits for the verdicts on the effects that had none when the handler loaded the state after them. A subscriber
    /// loads no such state.
    fn wait_for_start_state(&self) -> impl Future<Output = ()>;

    /// Keeps the guards for the next run after a conflict. Called only if the handler has read outside of its `Tx`.
    fn note_guards(&mut self, guards: Guards);

    /// Reads what the jobs of `tx` need from the journal, above all their cause: the event or command that has led to
    /// them.
    fn prepare_sends(&mut self, tx: &Tx) -> impl Future<Output = Result<(), Self::Error>>;

    /// Encodes the answer, and returns its size in bytes. A delivery has no answer.
    fn encode_answer(&mut self) -> Result<usize, Self::Error>;

    /// The error for an answer or an event of `bytes`, which exceeds `limit`.
    fn too_large(&self, bytes: usize, limit: usize) -> Self::Error;

    /// Makes the author's own last checks of `staged`, before any record is made.
    ///
    /// The effect's conditions will have this order: first those of `staged`, then one for each `appended` stream,
    /// which says that the stream has not ended.
    fn accept(
        &mut self,
        staged: &Staged,
        appended: &[StreamName],
        requires_tag: bool,
    ) -> Result<(), Self::Error>;

    /// Returns the data from which the jobs get their ids and causes. `replaced` is passed through into the result.
    fn send_origin<'a>(&'a self, replaced: Option<&'a Replaced>) -> JobOrigin<'a>;
}
