//! Sends the requests of `object_store` with the HTTP client of Catga.

use std::sync::Arc;
use std::time::Duration;

use catga_client::http::{Method, Request};
use catga_client::{Client, Connector, Error, Proxies};
use catga_host::TokioHost;
use catga_host::tls_client::TlsClient;
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

use crate::options::{OptionError, S3};

/// A response is held in memory. Larger objects are read in ranges.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The slowest upload that does not time out.
const UPLOAD_BYTES_PER_SECOND: u64 = 128 << 10;

/// How many timeouts a download may take, since its size is not known before.
const DOWNLOAD_TIMEOUTS: u32 = 4;

/// How the addresses of the credential services of AWS begin. Through a proxy, they would be those of its machine.
const LINK_LOCAL: [&str; 2] = ["169.254.", "[fd00:ec2:"];

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    proxied: Client,
    direct: Client,
    timeout: Duration,
}

impl Transport {
    /// Its connections run on the current runtime.
    pub(crate) fn new(options: &S3) -> Result<Self, OptionError> {
        let mut connector = Connector::new(Arc::new(TokioHost::current()));
        if let Some(file) = options.variables.path("AWS_CA_BUNDLE")? {
            let tls = TlsClient::new().ca(Some(&file)).load();
            connector = connector.tls(tls.map_err(|why| format!("AWS_CA_BUNDLE: {why}"))?);
        }
        let proxied = Client::new(connector.clone().proxies(Proxies::of(&options.variables)));
        Ok(Self { proxied, direct: Client::new(connector), timeout: options.timeout })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let host = head.uri.host().unwrap_or_default();
        let is_direct = LINK_LOCAL.iter().any(|start| host.starts_with(start));
        let client = if is_direct { self.direct.clone() } else { self.proxied.clone() };
        let upload = Duration::from_secs(body.len() as u64 / UPLOAD_BYTES_PER_SECOND);
        let timeout = if head.method == Method::GET && head.uri.query().is_none() {
            self.timeout.saturating_mul(DOWNLOAD_TIMEOUTS)
        } else {
            self.timeout.saturating_add(upload)
        };
        let client = client.timeout(timeout).body_bytes_max(RESPONSE_BYTES_MAX);
        let response = client.send(Request::from_parts(head, body)).await.map_err(classify)?;
        // The errors of `object_store` have no headers.
        if let Some(region) = response.headers().get("x-amz-bucket-region")
            && response.status() == 301
        {
            let why = format!("the bucket is in another region: set AWS_REGION to {region:?}");
            return Err(classify(Error::Redirect(why)));
        }
        Ok(response.map(Into::into))
    }
}

/// The kind decides whether `object_store` repeats the request. The port allows that for all of them.
fn classify(error: Error) -> HttpError {
    let kind = match error {
        Error::NotSent(_) | Error::Broken(_) | Error::TimedOut(_) => HttpErrorKind::Request,
        _ => HttpErrorKind::Unknown,
    };
    HttpError::new(kind, error)
}
