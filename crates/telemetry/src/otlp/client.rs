use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Connection, tls_client};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::handshake;
use hyper::header::{CONTENT_TYPE, HOST, RETRY_AFTER, USER_AGENT};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::settings::OtlpSettings;

/// A longer response is read as an empty one.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Posts batches to the collector, each on a new connection. It follows no redirects and uses no proxy.
pub(super) struct CollectorClient {
    /// A separate runtime, since the program's may be busy or gone. None only during drop.
    runtime: Option<Runtime>,
    /// Some for `https`.
    tls: Option<TlsConnector>,
}

pub(super) struct ExportError {
    pub(super) message: String,
    /// As in the specification of OTLP, "Retryable Response Codes".
    pub(super) is_retryable: bool,
    pub(super) retry_after: Option<Duration>,
}

impl CollectorClient {
    pub(super) fn new(settings: &OtlpSettings) -> Result<Self, String> {
        let is_tls = settings.endpoint.scheme_str() == Some("https");
        let tls = is_tls.then(|| connector(settings.certificate.as_deref())).transpose()?;
        let runtime = Builder::new_current_thread().enable_all().max_blocking_threads(2).build();
        Ok(Self { runtime: Some(runtime.map_err(|error| error.to_string())?), tls })
    }

    /// Blocks until the collector has answered, or the timeout has passed. Returns the body of the response.
    pub(super) fn post(&self, settings: &OtlpSettings, body: Bytes) -> Result<Bytes, ExportError> {
        let runtime = self.runtime.as_ref().expect("a client has its runtime until it is dropped");
        let exchange = async { timeout(settings.timeout, self.exchange(settings, body)).await };
        let mut retry_after = None;
        let (message, is_retryable) = match runtime.block_on(exchange) {
            Ok(Ok(response)) if response.status().is_success() => return Ok(response.into_body()),
            Ok(Ok(response)) => {
                let (status, seconds) = (response.status(), response.headers().get(RETRY_AFTER));
                let seconds = seconds.and_then(|it| it.to_str().ok()?.trim().parse().ok());
                retry_after = seconds.map(Duration::from_secs);
                (format!("the response is {status}"), matches!(status.as_u16(), 429 | 502..=504))
            }
            Ok(Err(error)) => (error.to_string(), true),
            Err(_) => (format!("no response within {:?}", settings.timeout), true),
        };
        Err(ExportError { message, is_retryable, retry_after })
    }

    async fn exchange(
        &self,
        OtlpSettings { endpoint, headers, .. }: &OtlpSettings,
        body: Bytes,
    ) -> Result<Response<Bytes>, Box<dyn Error>> {
        let host = endpoint.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = endpoint.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        let connection = match &self.tls {
            Some(tls) => {
                Connection::new(tls.connect(ServerName::try_from(host.to_owned())?, stream).await?)
            }
            None => Connection::new(stream),
        };
        let mut request = Request::post(endpoint.path_and_query().map_or("/", |it| it.as_str()))
            .header(HOST, endpoint.authority().map_or("", |authority| authority.as_str()))
            .header(CONTENT_TYPE, "application/x-protobuf")
            .header(USER_AGENT, concat!("catga/", env!("CARGO_PKG_VERSION")))
            .body(Full::new(body))?;
        request.headers_mut().extend(headers.clone());
        let (mut sender, driver) = handshake(TokioIo::new(connection)).await?;
        let response = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            let body = body.map(|body| body.to_bytes()).unwrap_or_default();
            Ok::<_, hyper::Error>(Response::from_parts(head, body))
        };
        // The connection closes once `sender` is dropped, and the request reports its errors.
        Ok(tokio::join!(response, driver).0?)
    }
}

impl Drop for CollectorClient {
    fn drop(&mut self) {
        // An ordinary drop panics within another runtime, and waits for a name lookup that hangs.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Trusts the CAs in the file `certificate`, or else those of the system.
fn connector(certificate: Option<&Path>) -> Result<TlsConnector, String> {
    let roots = tls_client::roots(certificate)?;
    if roots.is_empty() {
        return Err("there is no CA certificate for https: install those of the system, or name \
                    a PEM file in OTEL_EXPORTER_OTLP_CERTIFICATE"
            .to_owned());
    }
    Ok(Arc::new(tls_client::config(roots, None)?).into())
}
