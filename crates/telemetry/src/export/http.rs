//! OTLP over HTTP: the exporter of `opentelemetry-otlp`, on the HTTP client of Catga.

use async_trait::async_trait;
use catga_client::http::HeaderMap;
use catga_client::http::header::{CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT};
use catga_client::{Client, Connector};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{
    ExporterBuildError, Protocol, SpanExporter, WithExportConfig, WithHttpConfig,
};

use super::settings::{CollectorSettings, retry_policy};

pub(super) fn exporter(
    settings: &CollectorSettings,
    connector: Connector,
) -> Result<SpanExporter, ExporterBuildError> {
    let client = Client::new(connector).timeout(settings.timeout);
    SpanExporter::builder()
        .with_http()
        .with_http_client(OtlpClient { client, headers: settings.headers.clone() })
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(settings.endpoint.to_string())
        .with_timeout(settings.batch_timeout)
        .with_retry_policy(retry_policy())
        .build()
}

#[derive(Debug)]
struct OtlpClient {
    client: Client,
    headers: HeaderMap,
}

#[async_trait]
impl HttpClient for OtlpClient {
    async fn send_bytes(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        // Its other headers are those of the process, which may be meant for another collector.
        let of_exporter = std::mem::replace(request.headers_mut(), self.headers.clone());
        for name in [CONTENT_TYPE, CONTENT_ENCODING, USER_AGENT] {
            if let Some(value) = of_exporter.get(&name) {
                request.headers_mut().insert(name, value.clone());
            }
        }
        let result = self.client.send(request).await;
        // The exporter reports only a "network error".
        Ok(result.inspect_err(|error| tracing::debug!(%error, "cannot reach the collector"))?)
    }
}
