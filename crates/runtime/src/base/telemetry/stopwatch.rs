//! [`Stopwatch`], which times the stages of one command on one node.
//!
//! The code that runs a command calls [`Stopwatch::enter`] at the start of each stage, and [`Stopwatch::finish`] with
//! the answer. The stopwatch then passes the timings to the [`CommandObserver`], at most once.

use std::sync::Arc;
use std::time::Duration;

use catga_journal::{Committed, Journal};
use catga_telemetry::OpenSpan;
use catga_vocabulary::{Context, CurrentCall, MessageId, NodeName};
use parking_lot::Mutex;

use super::CommandObserver;
use super::finished::{CommandOrigin, CommandResult, FinishedCommand, PeerRun};
use super::stages::{PeerStages, Stage, StageClock};

/// Measures the stages of one command on one node. A command that is dropped before its answer is reported too.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    observer: Arc<CommandObserver>,
    origin: CommandOrigin,
    /// When the command began, on the clock of the host.
    started: Duration,
    /// The span of the command. `None` if the node has no collector to export spans to.
    span: Option<OpenSpan>,
    /// Only one task uses the stopwatch, so this lock is never contended. The lock is needed only because that task has
    /// just `&self` access.
    state: Mutex<State>,
}

/// The part of a stopwatch that changes while the command runs.
#[derive(Debug)]
struct State {
    clock: StageClock,
    /// Set if the command was forwarded, and the peer has reported its stages.
    peer: Option<PeerRun>,
    /// True once the handler has begun to run, or the command was forwarded.
    has_run: bool,
    is_saga: bool,
    /// True once the command must not be reported any more. It keeps `drop` from reporting a finished command again.
    is_reported: bool,
}

impl Stopwatch {
    /// Begins to time a command.
    ///
    /// If the node exports spans, this opens the span of the command and stores its trace in the command's context.
    /// Otherwise the closure `context` is not called.
    pub(crate) fn begin<'c>(
        observer: &Arc<CommandObserver>,
        origin: CommandOrigin,
        context: impl FnOnce() -> &'c mut Context,
    ) -> Box<Self> {
        let tracer = &observer.tracer;
        let started = tracer.host().now();

        let mut span = None;
        if tracer.is_exporting() {
            let context = context();
            span = match (context.trace, origin) {
                // The command enters the cluster here, so this node decides whether its trace is sampled.
                (None, CommandOrigin::Local) => tracer.open_entry(None, started),
                (parent, _) => tracer.open_child(parent),
            };
            context.trace = span.map(OpenSpan::trace);
            tracer.carry_state(context);
        }

        let clock = StageClock::new(started);
        let state = State { clock, peer: None, has_run: false, is_saga: false, is_reported: false };
        let observer = Arc::clone(observer);
        Box::new(Self { observer, origin, started, span, state: state.into() })
    }

    /// Returns the [`CurrentCall`] under which the handler should run, so that the handler's own calls become children
    /// of the command's span. Without a span, returns [`CurrentCall::NONE`].
    pub(crate) fn current_call(&self, context: &Context) -> CurrentCall {
        match (self.span, context.deadline) {
            (None, _) => CurrentCall::NONE,
            (Some(_), None) => CurrentCall::of(context),
            (Some(_), Some(deadline)) => {
                let host = Arc::clone(self.observer.tracer.host());
                let until = self.started.saturating_add(deadline);
                CurrentCall::with_deadline(context, move || until.saturating_sub(host.now()))
            }
        }
    }

    /// Ends the current stage, and begins `stage`.
    pub(crate) fn enter(&self, stage: Stage) {
        let now = self.observer.tracer.host().now();
        let mut state = self.state.lock();
        state.has_run |= matches!(stage, Stage::Forward | Stage::Handler);
        state.clock.enter(stage, now);
    }

    /// Ends the wait for the verdict on the command's effect. If `committed` has the times of the log entry, the wait
    /// is split into the stages of the log.
    pub(crate) fn decided(&self, journal: &dyn Journal, committed: Option<&Committed>) {
        if let Some(times) = committed.and_then(|committed| committed.times.as_deref()) {
            self.state.lock().clock.divide(times, journal.synced_at(times.index));
        }
        self.enter(Stage::Show);
    }

    /// Notes the stages that came with the answer of `peer`.
    pub(crate) fn answered_by(&self, peer: &NodeName, stages: Option<Box<PeerStages>>) {
        self.state.lock().peer = stages.map(|reported| PeerRun { node: peer.clone(), reported });
    }

    /// Marks the command as a saga, which has no stages and may take long.
    pub(crate) fn set_saga(&self) {
        self.state.lock().is_saga = true;
    }

    /// Returns the stages that have taken any time so far, and the peer that ran the command, if a peer did.
    ///
    /// The peer's stages are added to the stages of this node. Their total is subtracted from `Forward`, so that no
    /// time is counted twice.
    pub(super) fn so_far(&self) -> (Vec<(&'static str, Duration)>, Option<NodeName>) {
        let mut state = self.state.lock();
        if state.is_saga {
            return (Vec::new(), None);
        }

        // Enter the last stage, so that the clock adds the time spent in the current stage.
        state.clock.enter(Stage::Show, self.observer.tracer.host().now());
        let mut stages = state.clock.stages;
        if let Some(peer) = &state.peer {
            let peer_micros = peer.reported.stages.micros;
            let forward = &mut stages.micros[Stage::Forward as usize];
            *forward = forward.saturating_sub(peer_micros.iter().sum());
            for (own, on_peer) in stages.micros.iter_mut().zip(peer_micros) {
                *own += on_peer;
            }
        }
        (stages.taken(), state.peer.as_ref().map(|peer| peer.node.clone()))
    }

    /// Ends the command, and reports it.
    pub(crate) fn finish(&self, result: CommandResult<'_>, id: Option<MessageId>) {
        self.report(result, id);
    }

    /// Ends a command that a peer has forwarded, and returns the stages to send back in the response.
    pub(crate) fn finish_for_peer(
        &self,
        result: CommandResult<'_>,
        id: MessageId,
    ) -> Option<PeerStages> {
        if matches!(result, CommandResult::Done | CommandResult::Rejected(_)) {
            // Do not report a command that got its answer without running the handler. That happens when a peer repeats
            // its request for a slow command, and the first request already reports the command.
            let mut state = self.state.lock();
            state.is_reported |= !state.has_run;
        }
        self.report(result, Some(id))
    }

    /// Passes the command to the observer, and returns its stages. Returns `None` if it was already reported.
    fn report(&self, result: CommandResult<'_>, id: Option<MessageId>) -> Option<PeerStages> {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_reported, true) {
            return None;
        }
        state.clock.enter(Stage::Show, self.observer.tracer.host().now());
        let stages = state.clock.stages;
        let peer = state.peer.take();
        let is_saga = state.is_saga;
        drop(state);

        let &Self { origin, span, started, .. } = self;
        let finished = FinishedCommand { origin, id, result, span, started, stages, peer, is_saga };
        let is_exported = self.observer.report(&finished);
        Some(PeerStages { stages, is_exported })
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        self.report(CommandResult::Dropped, None);
    }
}
