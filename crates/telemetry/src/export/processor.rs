use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};

/// A span processor of the program that also gets the spans of Catga. Give it to the program's tracer provider, which
/// sets its resource.
///
/// The spans of Catga reach only `on_end`.
#[derive(Clone, Debug)]
pub struct SharedProcessor(Arc<RwLock<dyn SpanProcessor>>);

impl SharedProcessor {
    pub(crate) fn new(processor: impl SpanProcessor + 'static) -> Self {
        Self(Arc::new(RwLock::new(processor)))
    }

    fn processor(&self) -> RwLockReadGuard<'_, dyn SpanProcessor + 'static> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpanProcessor for SharedProcessor {
    fn on_start(&self, span: &mut Span, cx: &Context) {
        self.processor().on_start(span, cx);
    }

    fn on_end(&self, span: SpanData) {
        self.processor().on_end(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.processor().force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.processor().shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).set_resource(resource);
    }
}
