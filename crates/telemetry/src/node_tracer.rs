use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_vocabulary::{Context, NodeName, TraceContext};

use crate::budget::Budget;
use crate::{Span, Tracer};

/// The sampled bit of the trace flags.
pub(crate) const SAMPLED: u8 = 1;

/// How many traces a node samples per second. Traces sampled by callers have a separate budget of the same size.
const SAMPLED_PER_SECOND: u64 = 200;

/// How many failed calls a node keeps per second, for each kind of [`Work`].
const FAILED_PER_SECOND: u64 = 100;

/// How many slow calls a node keeps per second, for each kind of work.
const SLOW_PER_SECOND: u64 = 50;

/// Decides which calls of one node are logged and exported.
///
/// A trace is sampled once, where it enters the cluster. Its flag then travels with the call and its events, so all
/// nodes export their parts. Each node also keeps its own slow and failed calls.
#[derive(Debug)]
pub struct NodeTracer {
    tracer: Tracer,
    host: Arc<dyn Host>,
    node: NodeName,
    sampled_here: Budget,
    sampled_by_callers: Budget,
    failed: [Budget; 3],
    slow: [Budget; 3],
}

/// A kind of traced work. Each kind has its own budgets, so that it cannot crowd out the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// An HTTP request.
    Request,
    /// A durable command.
    Command,
    /// A delivery to a subscriber, a saga, or a step of one.
    Job,
}

/// An open span: its ids, before the decision whether to export it.
#[derive(Clone, Copy, Debug)]
pub struct OpenSpan {
    trace: TraceContext,
    parent: Option<u64>,
}

impl OpenSpan {
    /// The context for everything that is done within the span.
    pub fn trace(self) -> TraceContext {
        self.trace
    }

    /// Ends the span. `start` is on the clock of the host.
    pub fn end(
        self,
        name: impl Into<Cow<'static, str>>,
        start: Duration,
        duration: Duration,
    ) -> Span {
        Span::new(name, (self.trace, self.parent), start, duration)
    }
}

impl NodeTracer {
    /// The tracer of a node that starts on this thread; none if the subscriber has no [`Tracer`].
    pub fn current(host: &Arc<dyn Host>, node: &NodeName) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            tracer: Tracer::current()?,
            host: Arc::clone(host),
            node: node.clone(),
            sampled_here: Budget::per_second(SAMPLED_PER_SECOND),
            sampled_by_callers: Budget::per_second(SAMPLED_PER_SECOND),
            failed: [FAILED_PER_SECOND; 3].map(Budget::per_second),
            slow: [SLOW_PER_SECOND; 3].map(Budget::per_second),
        }))
    }

    /// The host of the node.
    pub fn host(&self) -> &Arc<dyn Host> {
        &self.host
    }

    /// The name of the node.
    pub fn node(&self) -> &NodeName {
        &self.node
    }

    /// True if there is a collector. Without one, no span is opened.
    pub fn is_exporting(&self) -> bool {
        self.tracer.0.exporter.is_some()
    }

    /// Opens the span of a call that enters the cluster, and decides whether its trace is sampled.
    pub fn open_entry(&self, caller: Option<TraceContext>, now: Duration) -> Option<OpenSpan> {
        let caller = caller.or_else(|| self.span_of_program());
        let mut span = self.open_child(caller)?;
        span.trace = self.sample(span.trace, caller.is_some(), now);
        Some(span)
    }

    /// The current span of the program's own SDK.
    fn span_of_program(&self) -> Option<TraceContext> {
        let (trace, state) = self.tracer.0.exporter.as_ref()?.current_span()?;
        if let Some(state) = state
            && trace.flags & SAMPLED != 0
        {
            self.tracer.0.states.note(trace.trace_id, state);
        }
        Some(trace)
    }

    /// Keeps the `tracestate` of a sampled call for the spans of its trace. A call without one gets that of its trace.
    pub fn carry_state(&self, context: &mut Context) {
        let Some(trace) = context.trace.filter(|trace| trace.flags & SAMPLED != 0) else { return };
        match &context.trace_state {
            Some(state) => self.tracer.0.states.note(trace.trace_id, Arc::clone(state)),
            None => context.trace_state = self.tracer.0.states.of(trace.trace_id),
        }
    }

    /// Makes the sampling decision for a caller's trace that enters the cluster without an entry span.
    pub fn admit(&self, caller: TraceContext) -> TraceContext {
        if self.is_exporting() { self.sample(caller, true, self.host.now()) } else { caller }
    }

    fn sample(&self, trace: TraceContext, is_of_caller: bool, now: Duration) -> TraceContext {
        let sampler = self.tracer.0.sampler;
        let is_sampled = if is_of_caller && sampler.is_parent_based {
            trace.flags & SAMPLED != 0 && self.sampled_by_callers.take(now)
        } else {
            sampler.chooses(trace.trace_id) && self.sampled_here.take(now)
        };
        TraceContext { flags: trace.flags & !SAMPLED | u8::from(is_sampled), ..trace }
    }

    /// Opens a span that is sampled if its parent is. Without a parent it begins a trace that is not sampled.
    pub fn open_child(&self, parent: Option<TraceContext>) -> Option<OpenSpan> {
        if !self.is_exporting() {
            return None;
        }
        let span_id = self.tracer.new_id();
        let root = || {
            let trace_id =
                u128::from(self.tracer.new_id()) << 64 | u128::from(self.tracer.new_id());
            TraceContext { trace_id, span_id, flags: 0 }
        };
        let trace = parent.map_or_else(root, |parent| TraceContext { span_id, ..parent });
        Some(OpenSpan { trace, parent: parent.map(|parent| parent.span_id) })
    }

    /// The time from which a call is slow.
    pub fn slow_threshold(&self) -> Duration {
        self.tracer.0.slow_threshold
    }

    /// True if a call that took this long is reported as slow. A true result consumes budget.
    pub fn keeps_slow(&self, work: Work, took: Duration) -> bool {
        took >= self.tracer.0.slow_threshold && self.slow[work as usize].take(self.host.now())
    }

    /// True if `span` is exported. `is_slow` is the result of [`keeps_slow`](Self::keeps_slow).
    pub fn keeps(&self, work: Work, span: OpenSpan, is_slow: bool, has_failed: bool) -> bool {
        span.trace.flags & SAMPLED != 0
            || is_slow
            || has_failed && self.failed[work as usize].take(self.host.now())
    }

    /// Exports the spans of one call.
    pub fn export(&self, mut spans: Vec<Span>) {
        let Some(exporter) = &self.tracer.0.exporter else { return };
        let epoch = self.host.wall_time().saturating_sub(self.host.now());
        let state = spans.first().and_then(|span| self.tracer.0.states.of(span.trace.trace_id));
        for span in &mut spans {
            span.state.clone_from(&state);
            span.start = span.start.saturating_add(epoch);
            span.node.get_or_insert_with(|| self.node.clone());
        }
        exporter.export(spans);
    }

    /// Why no traces are exported, although the variables name a collector.
    pub fn export_failure(&self) -> Option<&str> {
        self.tracer.0.notices.failure.as_deref()
    }

    /// Why the last batch of spans has not reached the collector; none if it has.
    pub fn export_refusal(&self) -> Option<String> {
        self.tracer.0.exporter.as_ref()?.refusal()
    }

    /// How many spans of this process have not reached the collector.
    pub fn lost_spans(&self) -> u64 {
        self.tracer.0.exporter.as_ref().map_or(0, |exporter| exporter.lost_spans())
    }
}
