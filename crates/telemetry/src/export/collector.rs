//! Sends spans to a collector by the batch processor and the exporters of OpenTelemetry, and counts those that are lost.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use catga_client::Connector;
use catga_host::{IoThread, TokioHost};
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, SpanData, SpanExporter, SpanProcessor,
};
use tokio::sync::Semaphore;

use super::settings::{CollectorSettings, Protocol};

#[derive(Debug)]
pub(super) struct Collector {
    processor: BatchSpanProcessor,
    tally: Arc<Tally>,
}

#[derive(Debug)]
struct Tally {
    /// The free places in the queue of the processor. It would drop spans without telling how many, which
    /// `catga_spans_lost_total` must count.
    room: Semaphore,
    lost: AtomicU64,
    /// Why the last batch was dropped, if it was.
    refusal: Mutex<Option<String>>,
}

/// Runs the exporter of OTLP on a runtime, which the thread of the processor lacks, and notes its results.
#[derive(Debug)]
struct TalliedExporter {
    exporter: Arc<opentelemetry_otlp::SpanExporter>,
    /// The runtime of the program may be busy or gone.
    io_thread: IoThread,
    /// For logs: without the query, which may contain a token.
    endpoint: String,
    tally: Arc<Tally>,
}

impl Collector {
    pub(super) fn start(settings: &CollectorSettings) -> io::Result<Self> {
        let io_thread = IoThread::start("otlp", 1)?;
        let exporter = Arc::new(exporter(settings, &io_thread)?);
        let tally = Arc::new(Tally {
            room: Semaphore::new(settings.queue_spans),
            lost: AtomicU64::new(0),
            refusal: Mutex::default(),
        });
        let endpoint = settings.endpoint.to_string();
        let endpoint = endpoint.split('?').next().unwrap_or_default().to_owned();
        let exporter = TalliedExporter { exporter, io_thread, endpoint, tally: Arc::clone(&tally) };
        let config = BatchConfigBuilder::default()
            .with_max_queue_size(settings.queue_spans)
            .with_scheduled_delay(settings.batch_delay);
        Ok(Self { processor: BatchSpanProcessor::new(exporter, config.build()), tally })
    }

    /// Queues all of `spans`, or drops all of them.
    pub(super) fn push(&self, spans: impl ExactSizeIterator<Item = SpanData>) {
        let Ok(places) = self.tally.room.try_acquire_many(spans.len() as u32) else {
            return self.tally.count_lost(spans.len());
        };
        places.forget();
        spans.for_each(|span| self.processor.on_end(span));
    }

    pub(super) fn lost_spans(&self) -> u64 {
        self.tally.lost.load(Ordering::Relaxed)
    }

    pub(super) fn refusal(&self) -> Option<String> {
        self.tally.refusal().clone()
    }

    /// Sends what is queued, for at most `wait`. Later spans count as lost.
    pub(super) fn shut_down(&self, wait: Duration) -> OTelSdkResult {
        self.tally.room.close();
        self.processor.shutdown_with_timeout(wait)
    }
}

fn exporter(
    settings: &CollectorSettings,
    io_thread: &IoThread,
) -> io::Result<opentelemetry_otlp::SpanExporter> {
    let _runtime = io_thread.enter();
    let host = Arc::new(TokioHost::current());
    let mut connector = Connector::new(host).proxies(settings.proxies.clone());
    if let Some(tls) = &settings.tls {
        connector = connector.tls(Arc::clone(tls));
    }
    let built = match settings.protocol {
        Protocol::Http => super::http::exporter(settings, connector),
        #[cfg(feature = "otlp-grpc")]
        Protocol::Grpc => super::grpc::exporter(settings, connector),
    };
    let mut exporter = built.map_err(io::Error::other)?;
    exporter.set_resource(&settings.resource);
    Ok(exporter)
}

impl Tally {
    fn count_lost(&self, spans: usize) {
        self.lost.fetch_add(spans as u64, Ordering::Relaxed);
    }

    fn refusal(&self) -> MutexGuard<'_, Option<String>> {
        self.refusal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpanExporter for TalliedExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.tally.room.add_permits(spans);
        let exporter = Arc::clone(&self.exporter);
        let task = self.io_thread.spawn(async move { exporter.export(batch).await });
        let result = task
            .await
            .unwrap_or_else(|error| Err(OTelSdkError::InternalFailure(error.to_string())));

        let endpoint = &self.endpoint;
        match &result {
            Ok(()) => {
                let was_losing = self.tally.refusal().take().is_some();
                if was_losing {
                    tracing::info!(endpoint, "the collector takes spans again");
                }
            }
            Err(error) => {
                let was_losing = self.tally.refusal().replace(error.to_string()).is_some();
                self.tally.count_lost(spans);
                if !was_losing {
                    tracing::warn!(endpoint, %error, "cannot export spans: they are dropped");
                }
            }
        }
        result
    }
}
