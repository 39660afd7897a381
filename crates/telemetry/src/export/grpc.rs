//! OTLP over gRPC: the exporter of `opentelemetry-otlp`, on the connections of Catga.

use std::io;

use catga_client::Connector;
use hyper_util::rt::TokioIo;
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig, WithTonicConfig};
use tonic::transport::Endpoint;

use super::settings::CollectorSettings;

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
        .connect_with_connector_lazy(connect);
    SpanExporter::builder()
        .with_tonic()
        .with_channel(channel)
        .with_timeout(settings.timeout)
        .build()
}
