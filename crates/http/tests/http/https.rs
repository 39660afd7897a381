//! HTTPS on the port of peers and probes, and client certificates as callers.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use catga::Cluster;
use catga::prelude::*;
use catga_host::pem::{certificates_in, private_key_in};
use catga_http::{Certificates, Https, Routes, Server, get, post};
use catga_servers::Issued;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use rustls::pki_types::CertificateDer;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::app::TestResponse;
use crate::client::{Headers, complete, request};
use crate::configuration::configured;
use crate::http2::Http2;
use crate::store::{Draw, Served, WhoAmI, builder, by_header};
use crate::stream::rest;

struct Ca(catga_servers::Ca);

fn der(pem: &str) -> CertificateDer<'static> {
    certificates_in(pem.as_bytes(), "it").expect("PEM").remove(0)
}

impl Ca {
    fn new(name: &str) -> Self {
        Self(catga_servers::Ca::new(name))
    }

    /// Writes a new certificate of the server into `dir`.
    fn certify(&self, dir: &Path) -> (Https, CertificateDer<'static>) {
        let Issued { certificate, key } = self.0.issue("server", &["localhost"]);
        fs::write(dir.join("cert.pem"), certificate.replace('\n', "\r\n")).expect("written");
        fs::write(dir.join("key.pem"), key).expect("written");
        (Https::from_files(dir.join("cert.pem"), dir.join("key.pem")), der(&certificate))
    }

    async fn connect(
        &self,
        served: &Served,
        version: &'static SupportedProtocolVersion,
        client: Option<&Issued>,
    ) -> TlsStream<TcpStream> {
        let mut roots = RootCertStore::empty();
        roots.add(der(&self.0.pem())).expect("it is valid");
        #[allow(
            deprecated,
            reason = "ring lacks post-quantum algorithms, but needs only a C compiler"
        )]
        let config =
            ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config =
            config.with_protocol_versions(&[version]).expect("valid").with_root_certificates(roots);
        let mut config = match client {
            Some(Issued { certificate, key }) => {
                let key = private_key_in(key.as_bytes(), "it").expect("PEM");
                config.with_client_auth_cert(vec![der(certificate)], key).expect("valid")
            }
            None => config.with_no_client_auth(),
        };
        // The server tells the versions by their bytes, so the tests may speak either.
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
        let name = "localhost".try_into().expect("a name");
        let connector = TlsConnector::from(Arc::new(config));
        connector.connect(name, served.connect().await).await.expect("the handshake succeeds")
    }
}

async fn send(stream: TlsStream<TcpStream>, line: &str, headers: Headers<'_>) -> TestResponse {
    complete(request(stream, line, headers, "").await.expect("a response")).await
}

fn routes() -> Routes {
    Routes::new("").route("/me", get::<WhoAmI>()).route("/tickets", post::<Draw>())
}

#[tokio::test]
async fn settings_switch_https_on_and_replace_the_files_of_the_program() {
    let (ca, dir) = (Ca::new("ca"), tempfile::tempdir().expect("a directory"));
    let _ = ca.certify(dir.path());
    fs::write(dir.path().join("ca.pem"), ca.0.pem()).expect("written");
    let dir = dir.path().display();
    let files = format!("[http]\ntls_cert = '{dir}/cert.pem'\ntls_key = '{dir}/key.pem'");
    let served = Served::start_with(configured(&files), routes(), |server| server).await;
    assert_eq!(send(ca.connect(&served, &TLS13, None).await, "GET /me", &[]).await.status, 200);

    let own = Https::from_files("missing.pem", "missing.pem").clients(format!("{dir}/ca.pem"));
    let routes = routes().callers(Certificates::new());
    let served = Served::start_with(configured(&files), routes, |server| server.tls(own)).await;
    let stream = ca.connect(&served, &TLS13, Some(&ca.0.issue("billing", &[]))).await;
    assert_eq!(send(stream, "GET /me", &[]).await.json(), "billing {}");
}

#[tokio::test]
async fn one_port_serves_https_and_plain_probes_with_a_renewed_certificate() {
    let (ca, dir) = (Ca::new("ca"), tempfile::tempdir().expect("a directory"));
    let (https, first) = ca.certify(dir.path());
    let served = Served::start_with(builder(), routes(), |server| server.tls(https)).await;
    assert!(served.node.endpoint().is_some_and(|url| url.starts_with("https://")));
    for version in [&TLS12, &TLS13] {
        assert_eq!(
            send(ca.connect(&served, version, None).await, "GET /me", &[]).await.json(),
            "- {}"
        );
    }
    assert_eq!(served.get("/readyz", &[]).await.status, 200);
    for line in ["GET /me", "POST /tickets", "GET /metrics", "GET /", "POST /readyz"] {
        let got = served.send(line, &[], "").await;
        assert!(got.status == 403 && got.json()["code"] == "https-required", "{line}: {got:?}");
    }

    let presented = async || {
        let stream = ca.connect(&served, &TLS13, None).await;
        stream.get_ref().1.peer_certificates().expect("it has one")[0].clone()
    };
    fs::write(dir.path().join("key.pem"), ca.0.issue("", &[]).key).expect("written");
    served.skip_secs(1);
    assert_eq!(presented().await, first, "half of a renewal changes nothing");
    assert!(served.get("/health", &[]).await.text().contains("is not a usable key"));
    let (_, second) = ca.certify(dir.path());
    served.skip_secs(1);
    assert_eq!(presented().await, second);
}

#[tokio::test]
async fn an_unfinished_handshake_holds_neither_a_connection_nor_the_shutdown() {
    let (ca, dir) = (Ca::new("ca"), tempfile::tempdir().expect("a directory"));
    let timeouts = |server: Server, head| {
        server
            .tls(ca.certify(dir.path()).0)
            .header_wait(head)
            .idle_timeout(Duration::from_secs(3600))
    };
    let served =
        Served::start_with(builder(), routes(), |it| timeouts(it, Duration::from_millis(50))).await;
    assert_eq!(rest(&mut served.serving.say("\x16\x03").await).await, "");

    let served =
        Served::start_with(builder(), routes(), |it| timeouts(it, Duration::from_secs(3600))).await;
    let mut silent = served.connect().await;
    assert_eq!(served.get("/livez", &[]).await.status, 200);
    served.serving.stop();
    assert_eq!(rest(&mut silent).await, "");
}

#[tokio::test]
async fn a_client_certificate_is_a_caller_while_its_ca_is_trusted() {
    let (ca, other, dir) = (Ca::new("ca"), Ca::new("other"), tempfile::tempdir().expect("one"));
    let clients = dir.path().join("clients.pem");
    fs::write(&clients, ca.0.pem()).expect("it is written");
    let https = ca.certify(dir.path()).0.clients(&clients);
    let callers = Certificates::new().grant("billing", ["read"]).prefix("cert:");
    let routes = routes().callers(callers).callers(by_header);
    let served = Served::start_with(builder(), routes, |server| server.tls(https)).await;
    let connect = async |client: Option<Issued>| ca.connect(&served, &TLS13, client.as_ref()).await;
    for (names, expected) in [
        (&[][..], r#"cert:billing {"read"}"#),
        (&["mail.internal"], "cert:mail.internal {}"),
        (&["mail.internal", "spiffe://shop/mail"], "cert:spiffe://shop/mail {}"),
    ] {
        let stream = connect(Some(ca.0.issue("billing", names))).await;
        assert_eq!(send(stream, "GET /me", &[]).await.json(), expected);
    }
    assert_eq!(send(connect(None).await, "GET /me", &[]).await.status, 401);
    assert_eq!(send(connect(None).await, "GET /me", &[("x-user", "7")]).await.json(), "7 {}");
    let forged = connect(Some(other.0.issue("billing", &[]))).await;
    assert!(request(forged, "GET /me", &[], "").await.is_err(), "the handshake fails");

    let stream = connect(Some(ca.0.issue("billing", &[]))).await;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let (http2, plain) = (Http2::open(stream).await, Http2::open(served.connect().await).await);
    assert_eq!(http2.send("GET /me", &[], "").await.status(), 200);
    assert_eq!(plain.send("GET /me", &[("x-user", "7")], "").await.status(), 403);
    assert_eq!(plain.send("GET /readyz", &[], "").await.status(), 200);

    let kept = TokioIo::new(connect(Some(ca.0.issue("billing", &[]))).await);
    let (mut sender, connection) = handshake(kept).await.expect("it speaks HTTP");
    tokio::spawn(connection);
    let mut status = async || {
        sender.ready().await.expect("the connection is open");
        let request = Request::get("/me").body(Body::empty()).expect("a request");
        complete(sender.send_request(request).await.expect("a response")).await.status
    };
    assert_eq!(status().await, 200);
    fs::write(&clients, other.0.pem()).expect("it is written");
    served.skip_secs(30);
    assert_eq!(status().await, 401);
    assert_eq!(http2.send("GET /me", &[], "").await.status(), 401);
}

#[tokio::test]
async fn unusable_files_and_half_of_the_options_for_clients_are_errors() {
    let (ca, dir) = (Ca::new("ca"), tempfile::tempdir().expect("a directory"));
    let (https, _) = ca.certify(dir.path());
    let [certificate, key, missing] =
        ["cert.pem", "key.pem", "no.pem"].map(|it| dir.path().join(it));
    let node = builder().start().await.expect("it starts");
    for (routes, https, expected) in [
        (routes(), Https::from_files(&missing, &key), "no.pem cannot be read: No such file"),
        (routes(), Https::from_files(&key, &certificate), "key.pem holds no certificate"),
        (routes(), Https::from_files(&certificate, &certificate), "holds no private key"),
        (routes(), https.clone().clients(&certificate), "`Https::clients` has no effect"),
        (routes().callers(Certificates::new()), https, "`Certificates` needs"),
    ] {
        let server = Server::new(node.clone(), routes).tls(https);
        let error = server.run().await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_at_a_port_with_https_and_forwards_the_grants() {
    let (ca, dir) = (Ca::new("ca"), tempfile::tempdir().expect("a directory"));
    let (https, _) = ca.certify(dir.path());
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let addresses = listeners.map(|listener| listener.local_addr().expect("an address"));
    let start = async |number: usize| {
        let cluster = Cluster::new("store", [format!("http://{}", addresses[0])])
            .name(format!("node{}", number + 1))
            .address(format!("http://{}", addresses[number]))
            .listen(addresses[number])
            .data_dir(&*dir.path().join(number.to_string()))
            .secret("0123456789abcdef");
        let serve = |server: Server| server.listen(addresses[number]).tls(https.clone());
        let routes = routes().callers(by_header);
        let builder = builder().separate_tenants().cluster(cluster);
        Box::pin(Served::start_with(builder, routes, serve)).await
    };
    let (leader, follower) = (start(0).await, start(1).await);
    let draw = async |served, user| {
        let headers = [("x-user", user), ("idempotency-key", "k"), ("prefer", "wait=60")];
        send(ca.connect(served, &TLS13, None).await, "POST /tickets", &headers).await.text()
    };
    let ticket = draw(&follower, "7,acme,gold").await;
    assert!(ticket.contains("gold"), "{ticket}");
    assert_eq!(draw(&leader, "7,acme").await, ticket);
    assert_ne!(draw(&follower, "7,globex,gold").await, ticket);
    follower.node.shutdown().await;
    leader.node.shutdown().await;
}
