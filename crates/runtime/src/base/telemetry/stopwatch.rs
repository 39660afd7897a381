use std::sync::Arc;
use std::time::Duration;

use catga_core::{Context, CurrentCall, MessageId, NodeName};
use catga_journal::{Committed, Journal};
use catga_telemetry::OpenSpan;
use parking_lot::Mutex;

use super::CommandObserver;
use super::finished::{CommandOrigin, CommandResult, FinishedCommand};
use super::stages::{PeerStages, Stage, StageClock};

/// Measures the stages of one command on one node. A command that is dropped before its answer is reported too.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    observer: Arc<CommandObserver>,
    origin: CommandOrigin,
    started: Duration,
    /// None without a collector.
    span: Option<OpenSpan>,
    /// Never contended: one task uses it, through shared references.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    clock: StageClock,
    peer: Option<(NodeName, Box<PeerStages>)>,
    /// True once the handler has run, or the command was forwarded.
    has_run: bool,
    is_saga: bool,
    is_reported: bool,
}

impl Stopwatch {
    /// Begins a command. With a collector, its span becomes the trace of the context that `context` returns.
    pub(crate) fn begin<'c>(
        observer: &Arc<CommandObserver>,
        origin: CommandOrigin,
        context: impl FnOnce() -> &'c mut Context,
    ) -> Box<Self> {
        let tracer = &observer.tracer;
        let mut span = None;
        let started = tracer.host().now();
        if tracer.is_exporting() {
            let context = context();
            span = match (context.trace, origin) {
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

    /// The call with the span of the command, so that what its handler does belongs to that span.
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

    pub(crate) fn enter(&self, stage: Stage) {
        let (now, mut state) = (self.observer.tracer.host().now(), self.state.lock());
        state.has_run |= matches!(stage, Stage::Forward | Stage::Handler);
        state.clock.enter(stage, now);
    }

    /// Ends the wait for a verdict.
    pub(crate) fn decided(&self, journal: &dyn Journal, committed: Option<&Committed>) {
        if let Some(times) = committed.and_then(|committed| committed.times.as_deref()) {
            self.state.lock().clock.divide(times, journal.synced_at(times.index));
        }
        self.enter(Stage::Show);
    }

    /// Notes the stages that came with the answer of `peer`.
    pub(crate) fn answered_by(&self, peer: &NodeName, stages: Option<Box<PeerStages>>) {
        self.state.lock().peer = stages.map(|stages| (peer.clone(), stages));
    }

    /// Marks the command as a saga, which has no stages and may take long.
    pub(crate) fn set_saga(&self) {
        self.state.lock().is_saga = true;
    }

    /// The stages up to now, and the node that ran the command. Its stages replace their part of the wait for it.
    pub(super) fn so_far(&self) -> (Vec<(&'static str, Duration)>, Option<NodeName>) {
        let mut state = self.state.lock();
        if state.is_saga {
            return (Vec::new(), None);
        }
        state.clock.enter(Stage::Show, self.observer.tracer.host().now());
        let mut stages = state.clock.stages;
        if let Some((_, peer)) = &state.peer {
            let forward = &mut stages.0[Stage::Forward as usize];
            *forward = forward.saturating_sub(peer.stages.0.iter().sum());
            stages.0.iter_mut().zip(peer.stages.0).for_each(|(own, there)| *own += there);
        }
        (stages.taken(), state.peer.as_ref().map(|(node, _)| node.clone()))
    }

    pub(crate) fn finish(&self, result: CommandResult<'_>, id: Option<MessageId>) {
        self.report(result, id);
    }

    /// Ends the command of a peer, and returns the stages for its response.
    pub(crate) fn finish_for_peer(
        &self,
        result: CommandResult<'_>,
        id: MessageId,
    ) -> Option<PeerStages> {
        if matches!(result, CommandResult::Done | CommandResult::Rejected(_)) {
            // If the peer has repeated its request for a slow command, the first request reports the command.
            let mut state = self.state.lock();
            state.is_reported |= !state.has_run;
        }
        self.report(result, Some(id))
    }

    /// None if the command is reported already.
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
        Some(PeerStages { stages, is_exported: self.observer.report(&finished) })
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        self.report(CommandResult::Dropped, None);
    }
}
