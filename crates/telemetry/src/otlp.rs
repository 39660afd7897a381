//! Exports spans by OTLP over HTTP, from a thread of its own.

mod client;
mod queue;
mod settings;
mod wire;

#[cfg(test)]
mod fuzz;

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use catga_host::Environment;

use self::client::{CollectorClient, ExportError};
use self::queue::SpanQueue;
use self::settings::OtlpSettings;
use crate::exporter::Exporter;

/// The waits before the second and the third attempt to send a batch.
const RETRY_WAITS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];

/// Limits the wait that a collector asks for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// Starts the exporter, if the variables name a collector and are valid.
pub(crate) fn start_exporter(
    variables: &Environment,
    warnings: &mut Vec<String>,
) -> io::Result<Option<Arc<dyn Exporter>>> {
    let configured = OtlpSettings::read(variables, warnings).and_then(|settings| {
        settings.map(|settings| Ok((CollectorClient::new(&settings)?, settings))).transpose()
    });
    let (client, settings) = match configured {
        Ok(Some(configured)) => configured,
        Ok(None) => return Ok(None),
        Err(error) => {
            warnings.push(format!("no traces are exported: {error}"));
            return Ok(None);
        }
    };
    let queue = Arc::new(SpanQueue::new(settings.batching));
    let sender = BatchSender { client, settings, queue: Arc::clone(&queue) };
    thread::Builder::new().name("otlp".to_owned()).spawn(move || sender.run())?;
    Ok(Some(queue))
}

struct BatchSender {
    client: CollectorClient,
    settings: OtlpSettings,
    queue: Arc<SpanQueue>,
}

impl BatchSender {
    /// Sends batches until the queue is closed and empty. An outage is logged at its start and its end.
    fn run(self) {
        let (endpoint, mut is_failing) = (self.settings.endpoint_without_query(), false);
        while let Some(spans) = self.queue.next_batch() {
            let count = spans.len();
            let sent = self.send(&wire::request(&self.settings.resource, spans));
            let sent = sent.map_err(|error| (count, error.message)).and_then(|response| {
                wire::rejected(response).map_or(Ok(()), |(spans, why)| Err((spans.min(count), why)))
            });
            match &sent {
                Ok(()) if is_failing => tracing::info!(endpoint, "the collector takes spans again"),
                Ok(()) => {}
                Err((lost, error)) => {
                    self.queue.count_lost(*lost);
                    if !is_failing {
                        tracing::warn!(endpoint, error, "cannot export spans: they are dropped");
                    }
                }
            }
            is_failing = sent.is_err();
        }
    }

    fn send(&self, request: &Bytes) -> Result<Bytes, ExportError> {
        for wait in RETRY_WAITS {
            match self.client.post(&self.settings, request.clone()) {
                Err(error)
                    if error.is_retryable && self.queue.stays_open_for(delay(wait, &error)) => {}
                sent => return sent,
            }
        }
        self.client.post(&self.settings, request.clone())
    }
}

/// Returns the collector's `Retry-After`, or else `usual`, plus up to 25% jitter.
fn delay(usual: Duration, error: &ExportError) -> Duration {
    let wait = error.retry_after.map_or(usual, |asked| asked.min(RETRY_AFTER_MAX));
    let random = RandomState::new().hash_one(()) as u8;
    wait + wait * u32::from(random) / 1024
}
