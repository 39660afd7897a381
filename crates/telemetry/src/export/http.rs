//! OTLP over HTTP: the exporter of `opentelemetry-otlp`, on the HTTP client of Catga.

use async_trait::async_trait;
use catga_client::{Client, Connector};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{
    ExporterBuildError, Protocol, SpanExporter, WithExportConfig, WithHttpConfig,
};

use super::settings::CollectorSettings;

pub(super) fn exporter(
    settings: &CollectorSettings,
    connector: Connector,
) -> Result<SpanExporter, ExporterBuildError> {
    SpanExporter::builder()
        .with_http()
        .with_http_client(OtlpClient(Client::new(connector).timeout(settings.timeout)))
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(settings.endpoint.to_string())
        .with_timeout(settings.timeout)
        .build()
}

#[derive(Debug)]
struct OtlpClient(Client);

#[async_trait]
impl HttpClient for OtlpClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let result = self.0.send(request).await;
        // The exporter reports only a "network error".
        Ok(result.inspect_err(|error| tracing::debug!(%error, "cannot reach the collector"))?)
    }
}
