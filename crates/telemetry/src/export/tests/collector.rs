//! A collector that takes HTTP and gRPC on one port.

use std::io::Read;
use std::net::Ipv4Addr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga_client::http::request::Parts;
use catga_client::http::{HeaderMap, Request, Response};
use catga_host::Connection;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::ResourceSpans;
use prost::Message;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;

#[derive(Clone, Copy)]
pub(super) enum Answer {
    Takes,
    /// A status of HTTP, and one of gRPC.
    Refuses(u16, u16),
    /// Closes the connection, as a process that is killed.
    Breaks,
    Hangs,
}

pub(super) struct Collector {
    pub(super) endpoint: String,
    requests: Receiver<(Parts, ResourceSpans)>,
    _runtime: Runtime,
}

struct Script {
    answers: Mutex<std::vec::IntoIter<Answer>>,
    requests: Sender<(Parts, ResourceSpans)>,
}

impl Collector {
    /// Gives the `answers`, and then takes all spans.
    pub(super) fn start(tls: Option<ServerConfig>, answers: Vec<Answer>) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let listener =
            runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a port");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = format!("{scheme}://{}", listener.local_addr().expect("an address"));
        let (sender, requests) = channel();
        let tls = tls.map(|it| TlsAcceptor::from(Arc::new(it)));
        let script = Arc::new(Script { answers: answers.into_iter().into(), requests: sender });
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let connection = match &tls {
                    Some(tls) => tls.accept(stream).await.map(Connection::new),
                    None => Ok(Connection::new(stream)),
                };
                drop(connection.map(|connection| tokio::spawn(serve(connection, script.clone()))));
            }
        });
        Self { endpoint, requests, _runtime: runtime }
    }

    /// Waits for the next request.
    pub(super) fn next(&self) -> (Parts, ResourceSpans) {
        self.requests.recv_timeout(Duration::from_secs(60)).expect("a request")
    }

    pub(super) fn is_idle(&self) -> bool {
        self.requests.try_recv().is_err()
    }
}

async fn serve(connection: Connection, script: Arc<Script>) {
    let broken = Arc::new(Notify::new());
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        let script = script.clone();
        let broken = broken.clone();
        async move {
            let (head, body) = request.into_parts();
            let is_grpc = head.headers["content-type"] == "application/grpc";
            let spans =
                decode(&head, &body.collect().await?.to_bytes()[5 * usize::from(is_grpc)..]);
            let answer = script.answers.lock().expect("not poisoned").next();
            let _ = script.requests.send((head, spans));
            let (status, code) = match answer.unwrap_or(Answer::Takes) {
                Answer::Takes => (200, 0),
                Answer::Refuses(status, code) => (if is_grpc { 200 } else { status }, code),
                silent => {
                    matches!(silent, Answer::Breaks).then(|| broken.notify_one());
                    std::future::pending().await
                }
            };
            let mut body = ExportTraceServiceResponse::default().encode_to_vec();
            let mut trailers = None;
            if is_grpc {
                body.splice(..0, [0, 0, 0, 0, body.len() as u8]);
                let name = "grpc-status".parse().expect("a name");
                trailers = Some(Ok(HeaderMap::from_iter([(name, code.into())])));
            }
            let body = Full::new(Bytes::from(body)).with_trailers(std::future::ready(trailers));
            Ok::<_, hyper::Error>(Response::builder().status(status).body(body).expect("valid"))
        }
    });
    let server = auto::Builder::new(TokioExecutor::new());
    tokio::select! {
        _ = server.serve_connection(TokioIo::new(connection), service) => {}
        () = broken.notified() => {}
    }
}

fn decode(head: &Parts, sent: &[u8]) -> ResourceSpans {
    let mut plain = Vec::new();
    let mut body = sent;
    if ["content-encoding", "grpc-encoding"].iter().any(|name| head.headers.contains_key(*name)) {
        flate2::read::GzDecoder::new(body).read_to_end(&mut plain).expect("gzip");
        body = &plain;
    }
    ExportTraceServiceRequest::decode(body).expect("OTLP").resource_spans.remove(0)
}
