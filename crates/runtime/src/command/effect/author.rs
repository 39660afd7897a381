//! Declares what differs between a command and a delivery while a transaction becomes an effect.
//!
//! [`HandlerRun`] has the differences that are plain data, and [`Author`] those that are code.

use std::time::Duration;

use catga_core::{Context, Fault, Staged, StreamName, Tx, ViewSet};

use crate::command::Commands;
use crate::command::sends::SendOrigin;
use crate::command::sends::names::Replaced;
use crate::command::views::{Decider, Guard, GuardedViews};

/// The facts about one finished run of a command's handler or of a subscriber.
pub(crate) struct HandlerRun<'a> {
    pub(crate) commands: &'a Commands,
    /// The context of the call, or that of the delivered event.
    pub(crate) context: &'a Context,
    /// The name of the command; none for a delivery.
    pub(crate) command: Option<&'static str>,
    /// The deadline of the command; none for a delivery.
    pub(crate) until: Option<Duration>,
    /// False if a command's handler has returned a rejection or a fault. A subscriber that fails gets no effect.
    pub(crate) has_succeeded: bool,
    /// The views that the conditions of the handler's service cover.
    pub(crate) views: &'a GuardedViews,
    /// How far those views were when the run began.
    pub(crate) guard: Guard,
    /// The views that the handler has read.
    pub(crate) read: ViewSet,
    /// Identifies the run in the findings about its guards.
    pub(crate) decider: Decider,
}

/// The command or the delivery whose transaction becomes an effect.
///
/// [`from_tx`](super::from_tx) calls the methods in the order in which they are declared.
pub(crate) trait Author {
    /// Why there is no effect. It is made by `From` if a rule fails after the last wait.
    type Error: From<Fault>;

    /// The error for a rule that fails while it reads the journal.
    fn not_admitted(fault: Fault) -> Self::Error;

    /// Waits for the engine version that the sends and boundaries of `tx` need.
    ///
    /// A command waits briefly, and the rule that needs the version then refuses it. A delivery waits without a limit.
    fn wait_for_upgrades(&self, tx: &Tx) -> impl Future<Output = Result<(), Self::Error>>;

    /// True if the handler has started from an effect that has no verdict yet. A subscriber never does.
    fn ran_ahead(&self) -> bool;

    /// Reads what the sends of `tx` need from the journal, above all the cause that the effect passes on.
    fn prepare_sends(&mut self, tx: &Tx) -> impl Future<Output = Result<(), Self::Error>>;

    /// Encodes the answer, and returns its size in bytes. A delivery has no answer.
    fn encode_answer(&mut self) -> Result<usize, Self::Error>;

    /// Handles a guard that relies on a view which lacks forgotten events.
    ///
    /// A command goes on, and fails only if one of its tags was ever used. A delivery fails at once.
    fn on_incomplete_view(&mut self) -> Result<(), Self::Error>;

    /// The error for an answer or an event of `bytes`, which exceeds `limit`.
    fn too_large(&self, bytes: usize, limit: usize) -> Self::Error;

    /// Makes the author's own last checks of `staged`, before any record is made.
    ///
    /// The effect gets the conditions of `staged`, and then one for each of the `appended` streams.
    fn accept(
        &mut self,
        staged: &Staged,
        appended: &[StreamName],
        requires_tag: bool,
    ) -> Result<(), Self::Error>;

    /// Says from what the ids and the causes of the sends derive. `replaced` is part of the result.
    fn send_origin<'a>(&'a self, replaced: Option<&'a Replaced>) -> SendOrigin<'a>;
}
