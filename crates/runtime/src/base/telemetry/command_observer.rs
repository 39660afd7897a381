use std::sync::Arc;
use std::time::Duration;

use catga_core::{Context, NodeName};
use catga_telemetry::{FaultTexts, NodeTracer, OpenSpan, Span, SpanKind, Work};
use prometheus_client::metrics::counter::Counter;

use super::finished::{CommandOrigin, CommandResult, FinishedCommand};
use super::stages::{STAGE_NAMES, Stage, Stages};

/// The target of the lines about slow commands, so that a filter can exclude them.
const SLOW: &str = "catga_runtime::slow";

/// Turns the stopwatches of one message into metrics, log lines and spans.
#[derive(Debug)]
pub(crate) struct CommandObserver {
    pub(super) tracer: Arc<NodeTracer>,
    pub(super) texts: FaultTexts,
    pub(super) message: &'static str,
    pub(super) seconds: [Counter<f64>; STAGE_NAMES.len()],
}

impl CommandObserver {
    /// Returns true if the spans of `command` were exported.
    pub(super) fn report(&self, command: &FinishedCommand<'_>) -> bool {
        let work = if command.is_saga { Work::Job } else { Work::Command };
        let is_slow = self.tracer.keeps_slow(work, command.stages.total());
        if !command.is_saga {
            for (seconds, micros) in self.seconds.iter().zip(command.stages.0) {
                if micros > 0 {
                    seconds.inc_by(micros as f64 / 1e6);
                }
            }
            if is_slow {
                self.log_slow(command);
            }
        }
        let has_failed = matches!(command.result, CommandResult::Failed(_));
        let kept = command.span.filter(|span| self.tracer.keeps(work, *span, is_slow, has_failed));
        kept.map(|span| self.tracer.export(self.spans(span, command))).is_some()
    }

    #[cold]
    fn log_slow(&self, command: &FinishedCommand<'_>) {
        let peer = command.peer.as_ref();
        let trace = command.span.map(OpenSpan::trace).or_else(|| Context::current().trace);
        tracing::warn!(
            target: SLOW,
            command = self.message,
            id = command.id.map(display),
            node = %self.tracer.node(),
            outcome = command.result.outcome(),
            duration_ms = command.stages.total().as_micros() as f64 / 1e3,
            stages = %command.stages,
            forwarded_to = peer.map(|(node, _)| display(node)),
            stages_there = peer.map(|(_, peer)| display(&peer.stages)),
            trace_id = trace.map(|trace| display(format!("{:032x}", trace.trace_id))),
            "slow command"
        );
    }

    fn spans(&self, open: OpenSpan, command: &FinishedCommand<'_>) -> Vec<Span> {
        let mut span = open.end(self.message, command.started, command.stages.total());
        if command.origin == CommandOrigin::Peer {
            span.kind = SpanKind::Server;
        }
        span.set_text("catga.outcome", command.result.outcome());
        if let Some(id) = command.id {
            span.set_text("catga.message_id", id);
        }
        match command.result {
            CommandResult::Rejected(Some(code)) => span.set_text("catga.code", code),
            CommandResult::Failed(fault) => {
                span.set_text("error.type", fault.code().as_str());
                span.set_error(self.texts.message(fault));
            }
            _ => {}
        }
        let mut spans = vec![span];
        if !command.is_saga {
            spans.extend(self.stage_spans(open, command.started, &command.stages, None));
        }
        if let Some((node, peer)) = command.peer.as_ref().filter(|(_, peer)| !peer.is_exported) {
            spans.extend(self.peer_spans(open, command, node, &peer.stages));
        }
        spans
    }

    /// Builds the spans that a peer has not exported. Only their durations are known, so they are centred in the wait.
    fn peer_spans(
        &self,
        parent: OpenSpan,
        command: &FinishedCommand<'_>,
        node: &NodeName,
        stages: &Stages,
    ) -> Vec<Span> {
        let Some(open) = self.tracer.open_child(Some(parent.trace())) else { return Vec::new() };
        let own = command.stages.0;
        let forward = Stage::Forward as usize;
        let before = Duration::from_micros(own[..forward].iter().sum());
        let elsewhere = Duration::from_micros(own[forward]).saturating_sub(stages.total());
        let start = command.started + before + elsewhere / 2;
        let mut span = open.end(self.message, start, stages.total());
        (span.kind, span.node) = (SpanKind::Server, Some(node.clone()));
        let mut spans = self.stage_spans(open, start, stages, Some(node));
        spans.insert(0, span);
        spans
    }

    fn stage_spans(
        &self,
        parent: OpenSpan,
        mut start: Duration,
        stages: &Stages,
        node: Option<&NodeName>,
    ) -> Vec<Span> {
        let mut spans = Vec::new();
        for &(name, took) in &stages.taken() {
            let Some(open) = self.tracer.open_child(Some(parent.trace())) else { continue };
            let mut span = open.end(name, start, took);
            (span.node, start) = (node.cloned(), start + took);
            spans.push(span);
        }
        spans
    }
}

impl CommandResult<'_> {
    fn outcome(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Rejected(_) => "rejected",
            Self::Failed(_) => "failed",
            Self::Dropped => "dropped",
        }
    }
}
