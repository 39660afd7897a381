//! The exporter of a build without the feature `otlp`: it only says that it is missing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Environment;
use catga_vocabulary::TraceContext;

use crate::Span;
use crate::tracer::Notices;

#[derive(Debug)]
pub(crate) enum Exporter {}

impl Exporter {
    pub(crate) fn start(
        variables: &Environment,
        notices: &mut Notices,
    ) -> io::Result<Option<Self>> {
        let names = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
        notices.warnings.extend(names.into_iter().find(|name| variables.is_set(name)).map(
            |name| {
                format!(
                    "{name} is set, but no traces are exported: build catga with the feature `otlp`"
                )
            },
        ));
        Ok(None)
    }

    pub(crate) fn export(&self, _spans: Vec<Span>) {
        match *self {}
    }

    pub(crate) fn lost_spans(&self) -> u64 {
        match *self {}
    }

    pub(crate) fn refusal(&self) -> Option<String> {
        match *self {}
    }

    pub(crate) fn shut_down(&self, _wait: Duration) {
        match *self {}
    }

    pub(crate) fn begin(&self) {
        match *self {}
    }

    pub(crate) fn current_span(&self) -> Option<(TraceContext, Option<Arc<str>>)> {
        match *self {}
    }
}

#[cfg(feature = "logs")]
impl<S> tracing_subscriber::Layer<S> for crate::Tracer where
    S: tracing::Subscriber + for<'a> tracing_subscriber::registry::LookupSpan<'a>
{
}
