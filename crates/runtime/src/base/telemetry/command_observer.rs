//! Reports a finished command in three ways: its stage timings go to the metrics, a slow command is logged, and its
//! spans are exported if the tracer selects them (for example, because the trace is sampled).
//!
//! A command has one span, with a child span for each stage. If the command was forwarded and the peer has exported no
//! spans for it, this node also builds the peer's spans from the timings in the response.

use std::sync::Arc;
use std::time::Duration;

use catga_telemetry::{FaultTexts, NodeTracer, OpenSpan, Span, SpanKind, Work};
use catga_vocabulary::{Context, NodeName};
use prometheus_client::metrics::counter::Counter;

use super::finished::{CommandOrigin, CommandResult, FinishedCommand, PeerRun};
use super::stages::{STAGE_NAMES, Stage, Stages};

/// The log target for slow commands. It is separate, so that a log filter can exclude those lines.
const SLOW: &str = "catga_runtime::slow";

/// Reports the finished commands of one message type as metrics, log lines and spans.
#[derive(Debug)]
pub(crate) struct CommandObserver {
    pub(super) tracer: Arc<NodeTracer>,
    /// Whether a span may show the text of a fault.
    pub(super) texts: FaultTexts,
    /// The name of the message.
    pub(super) message: &'static str,
    /// The total time that these commands have spent in each stage, indexed by [`Stage`].
    pub(super) seconds: [Counter<f64>; STAGE_NAMES.len()],
}

impl CommandObserver {
    /// Reports `command`. Returns true if its spans were exported.
    pub(super) fn report(&self, command: &FinishedCommand<'_>) -> bool {
        let work = if command.is_saga { Work::Job } else { Work::Command };
        let is_slow = self.tracer.keeps_slow(work, command.stages.total());

        // A saga has no stages and may take long, so it appears neither in these metrics nor in the log.
        if !command.is_saga {
            for (seconds, micros) in self.seconds.iter().zip(command.stages.micros) {
                if micros > 0 {
                    seconds.inc_by(micros as f64 / 1e6);
                }
            }
            if is_slow {
                self.log_slow(command);
            }
        }

        let Some(span) = command.span else { return false };
        let has_failed = matches!(command.result, CommandResult::Failed(_));
        let is_kept = self.tracer.keeps(work, span, is_slow, has_failed);
        if is_kept {
            self.tracer.export(self.spans(span, command));
        }
        is_kept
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
            forwarded_to = peer.map(|peer| display(&peer.node)),
            stages_there = peer.map(|peer| display(&peer.reported.stages)),
            trace_id = trace.map(|trace| display(format!("{:032x}", trace.trace_id))),
            "slow command"
        );
    }

    /// Ends the `open` span of `command`, and returns it followed by all spans below it.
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
        if let Some(peer) = &command.peer
            && !peer.reported.is_exported
        {
            spans.extend(self.peer_spans(open, command, peer));
        }
        spans
    }

    /// Builds the spans of the command's run on `peer`, which has not exported them itself.
    ///
    /// The response has the durations of the peer's stages, but not their start. So the spans are centred within this
    /// node's `forward` stage, as if the request and the response had taken equally long.
    fn peer_spans(
        &self,
        parent: OpenSpan,
        command: &FinishedCommand<'_>,
        peer: &PeerRun,
    ) -> Vec<Span> {
        let Some(open) = self.tracer.open_child(Some(parent.trace())) else { return Vec::new() };
        let peer_stages = &peer.reported.stages;

        let own_micros = command.stages.micros;
        let forward = Stage::Forward as usize;
        let before_forward = Duration::from_micros(own_micros[..forward].iter().sum());
        let in_transit =
            Duration::from_micros(own_micros[forward]).saturating_sub(peer_stages.total());
        let start = command.started + before_forward + in_transit / 2;

        let mut span = open.end(self.message, start, peer_stages.total());
        span.kind = SpanKind::Server;
        span.node = Some(peer.node.clone());

        let mut spans = self.stage_spans(open, start, peer_stages, Some(&peer.node));
        spans.insert(0, span);
        spans
    }

    /// Builds a child span of `parent` for each stage that took any time. The spans follow each other from `start`.
    /// `node` is the peer on which the stages ran, or `None` for this node.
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
            span.node = node.cloned();
            spans.push(span);
            start += took;
        }
        spans
    }
}

impl CommandResult<'_> {
    /// The value of the field `outcome` in log lines and spans.
    fn outcome(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Rejected(_) => "rejected",
            Self::Failed(_) => "failed",
            Self::Dropped => "dropped",
        }
    }
}
