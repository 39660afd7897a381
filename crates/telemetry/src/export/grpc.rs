//! OTLP over gRPC: the exporter of `opentelemetry-otlp`, on the connections of Catga.

use std::io;
use std::time::Duration;

use catga_client::Connector;
use hyper_util::rt::TokioIo;
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig, WithTonicConfig};
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;

use super::settings::{CollectorSettings, retry_policy};

/// The silence after which a request checks its connection. A timeout alone would keep a dead one for all retries.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// Needs a runtime.
pub(super) fn exporter(
    settings: &CollectorSettings,
    connector: Connector,
) -> Result<SpanExporter, ExporterBuildError> {
    let url = settings.endpoint.clone();
    let connect = tower::service_fn(move |_| {
        let connecting = connector.connect(&url);
        async { io::Result::Ok(TokioIo::new(connecting.await?)) }
    });
    // The connector ignores this URL. With `https`, tonic would add its own TLS if the program has built that.
    let channel = Endpoint::from_static("http://collector")
        .origin(settings.endpoint.clone())
        .timeout(settings.timeout)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(settings.timeout)
        .connect_with_connector_lazy(connect);
    let metadata = MetadataMap::from_headers(settings.headers.clone());
    // The exporter has added the headers of the process, which may be meant for another collector.
    let replace_metadata = move |mut request: tonic::Request<()>| {
        *request.metadata_mut() = metadata.clone();
        Ok(request)
    };
    SpanExporter::builder()
        .with_tonic()
        .with_channel(channel)
        .with_interceptor(replace_metadata)
        .with_timeout(settings.batch_timeout)
        .with_retry_policy(retry_policy())
        .build()
}
