use std::fs;
use std::sync::Arc;
use std::time::Duration;

use catga_client::Connector;
use catga_host::pem;
use catga_host::tls_client::{TlsClient, Verify};
use catga_servers::{Ca, OpenSsl, Tinyproxy};
use rustls::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::fixture::{connector, proxies, server};

/// The certificates that people make with OpenSSL. All for `localhost` have the key `key`.
fn certificates() -> OpenSsl {
    let (own, names) =
        ("req -x509 -key key -subj /CN=localhost", "-addext subjectAltName=DNS:localhost");
    let (leaf, of_ca) = ("-addext basicConstraints=CA:FALSE", "-CA ca -CAkey ca.key");
    let files = OpenSsl::run(&[
        "ecparam -name prime256v1 -genkey -out key",
        "ecparam -name prime256v1 -genkey -out ca.key",
        "req -x509 -key ca.key -subj /CN=ca -out ca",
        "req -x509 -key ca.key -subj /CN=ca -out limited-ca -addext nameConstraints=permitted;DNS:example.com",
        &format!("{own} {names} -out self"),
        &format!("{own} -out self-without-names"),
        &format!("{own} {names} {leaf} {of_ca} -out issued"),
        &format!("{own} {leaf} {of_ca} -out issued-without-names"),
        &format!("{own} {names} {of_ca} -out issued-as-ca"),
        // A negative serial number of 24 bytes, a name with two values in one part, a damaged extension, and a far end.
        &format!(
            "req -x509 -key key -subj /O=a+CN=localhost -set_serial -0x{} -addext certificatePolicies=DER:01 \
             -days 2000000 -out odd",
            "7f".repeat(24)
        ),
        "x509 -in ca -outform DER -out ca.der",
        "pkey -in key -outform DER -out key.der",
        "pkcs12 -export -in self -inkey key -passout pass: -out self.p12",
        "crl2pkcs7 -nocrl -certfile ca -out ca.p7b",
    ]);
    let files = files.expect("OpenSSL");
    // From 3.2 on, OpenSSL makes no version 1.
    for (name, text) in [("v1", include_str!("v1.pem")), ("v1-ca", include_str!("v1-ca.pem"))] {
        fs::write(files.path(name), text).expect("written");
    }
    files
}

fn trusting(files: &OpenSsl, ca: &str) -> TlsClient {
    TlsClient::new().ca(Some(&files.path(ca)))
}

/// `ok`, or the error.
async fn handshake(tls: &TlsClient, name: &str, port: u16) -> String {
    match tls.load() {
        Ok(config) => connect(&connector().tls(config), name, port).await,
        Err(why) => why,
    }
}

async fn connect(connector: &Connector, name: &str, port: u16) -> String {
    let url = format!("https://{name}:{port}").parse().expect("a URL");
    connector.connect(&url).await.map_or_else(|error| error.to_string(), |_| "ok".to_owned())
}

#[tokio::test]
async fn the_certificates_of_openssl_are_accepted_or_the_error_says_what_to_do() {
    let files = certificates();
    let ca = |file| trusting(&files, file);
    let (name, address) = ("localhost", "127.0.0.1");
    let cases = [
        (
            "-cert self -key key",
            vec![
                (ca("self"), name, "ok"),
                (ca("self"), address, "not valid for name"),
                (ca("self").verify(Verify::Issuer), address, "ok"),
                (ca("self-without-names"), name, "it is self-signed, and is not in"),
                (ca("ca").verify(Verify::Nothing), address, "ok"),
            ],
        ),
        (
            "-cert self-without-names -key key",
            vec![
                (ca("self-without-names"), name, "ok"),
                (ca("self-without-names"), address, "`subjectAltName=IP:127.0.0.1`"),
            ],
        ),
        (
            "-cert issued -key key",
            vec![
                (ca("ca"), name, "ok"),
                (ca("issued"), name, "ok"),
                (ca("ca").legacy_certificates(), address, "not valid for name"),
                (ca("self").verify(Verify::Issuer), name, "its issuer is not in"),
            ],
        ),
        (
            "-cert issued-without-names -key key",
            vec![
                (ca("ca"), name, "`subjectAltName=DNS:localhost`"),
                (ca("ca").legacy_certificates(), name, "ok"),
                (ca("limited-ca").legacy_certificates(), name, "only the common name"),
            ],
        ),
        ("-cert odd -key key", vec![(ca("odd"), name, "ok")]),
        ("-cert issued-as-ca -key key", vec![(ca("ca"), name, "CA:FALSE")]),
        ("-cert v1 -tls1_2", vec![(ca("v1-ca").legacy_certificates(), name, "ok")]),
        (
            "-cert v1",
            vec![
                (ca("v1"), name, "ok"),
                (ca("v1-ca"), name, "X.509 version 1"),
                (ca("v1-ca").legacy_certificates(), name, "ok"),
                (ca("v1-ca").legacy_certificates(), address, "not valid for name"),
                (ca("ca").legacy_certificates(), name, "X.509 version 1"),
                (ca("ca").verify(Verify::Nothing), name, "ok"),
            ],
        ),
    ];
    for (arguments, clients) in cases {
        let server = files.serve(arguments).expect("a server");
        for (tls, name, expected) in clients {
            let got = handshake(&tls, name, server.port.number()).await;
            assert!(
                got == expected || expected != "ok" && got.contains(expected),
                "{arguments}: {tls:?}: {got}"
            );
        }
    }
    let plain = server().await.rsplit(':').next().and_then(|port| port.parse().ok());
    assert!(handshake(&ca("ca"), name, plain.expect("a port")).await.contains("does not use TLS"));
}

#[tokio::test]
async fn files_are_read_as_people_save_them() {
    let files = certificates();
    let text = |file| fs::read_to_string(files.path(file)).expect("read");
    let (own, ca) = (text("self"), text("ca"));
    fs::write(files.path("windows"), format!("\u{feff}{own}\u{feff}{ca}").replace('\n', "\r\n"))
        .expect("written");
    fs::write(files.path("joined"), format!("{}{ca}", own.trim())).expect("written");
    let server = files.serve("-cert issued -key key").expect("a server");
    for file in ["windows", "joined", "ca.der"] {
        assert_eq!(
            handshake(&trusting(&files, file), "localhost", server.port.number()).await,
            "ok"
        );
    }
    for file in ["self.p12", "ca.p7b"] {
        assert!(
            trusting(&files, file).load().is_err_and(|why| why.contains("is an archive")),
            "{file}"
        );
    }
    assert_eq!(pem::read_certificates_text(&files.path("windows")), Ok(own + &ca));
    assert_eq!(
        pem::read_private_key_text(&files.path("key.der")),
        pem::read_private_key_text(&files.path("key"))
    );
}

#[tokio::test]
async fn a_client_presents_its_certificate_and_reads_renewed_files() {
    let files = certificates();
    let server =
        files.serve("-cert self -key key -tls1_2 -Verify 1 -verify_return_error -CAfile v1-ca");
    let server = server.expect("a server");
    let (port, own) = (server.port.number(), files.path("own"));
    let without = handshake(&trusting(&files, "self"), "localhost", port).await;
    assert!(without.contains("requires a client certificate"), "{without}");
    let mismatch =
        trusting(&files, "self").identity(Some((&files.path("self"), &files.path("ca.key"))));
    assert!(mismatch.load().is_err_and(|why| why.contains("for another key")));

    let copy = |from, to| fs::copy(files.path(from), files.path(to)).expect("copied");
    copy("ca", "trusted");
    fs::write(&own, ["self", "key"].map(|it| fs::read(files.path(it)).expect("read")).concat())
        .expect("written");
    let tls = trusting(&files, "trusted").identity(Some((&own, &own))).renewed();
    let connector = connector().tls(tls.load().expect("valid"));
    for (from, to, expected) in [
        ("ca", "trusted", "self-signed"),
        ("self", "trusted", "refuses the client certificate"),
        ("v1", "own", "ok"),
        ("ca", "own", "ok"),
        // The server would resume the last session.
        ("ca", "trusted", "self-signed"),
    ] {
        copy(from, to);
        let got = connect(&connector, "localhost", port).await;
        assert!(got.contains(expected), "{from}: {got}");
    }
}

#[tokio::test]
async fn a_pinned_certificate_must_not_have_expired() {
    let (files, end) = (certificates(), Some(Duration::from_secs(1_000_000_000)));
    let expired = Ca::new("ca").issue_until("localhost", &["localhost"], end);
    fs::write(files.path("expired"), expired.certificate + &expired.key).expect("written");
    let server = files.serve("-cert expired").expect("a server");
    let got = handshake(&trusting(&files, "expired"), "localhost", server.port.number()).await;
    assert!(got.contains("not valid after 1000000000"), "{got}");
}

/// OpenSSL refuses to serve a certificate with another key, so this server is rustls.
#[tokio::test]
async fn a_server_must_have_the_key_of_a_pinned_certificate() {
    let files = certificates();
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    for (file, version) in [("self", &TLS12), ("self", &TLS13), ("v1", &TLS12), ("v1", &TLS13)] {
        let key = pem::read_private_key(&files.path("ca.key")).expect("a key");
        let key = provider.key_provider.load_private_key(key).expect("a key");
        let key =
            CertifiedKey::new(pem::read_certificates(&files.path(file)).expect("a chain"), key);
        let config = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version]);
        let config = config.expect("a version").with_no_client_auth();
        let acceptor = TlsAcceptor::from(Arc::new(
            config.with_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        ));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                drop(acceptor.accept(stream).await);
            }
        });
        for verify in [Verify::Full, Verify::Nothing] {
            let got = handshake(&trusting(&files, file).verify(verify), "localhost", port).await;
            assert!(got.contains("BadSignature"), "{file}, {version:?}: {got}");
        }
    }
}

#[tokio::test]
async fn a_proxy_opens_a_tunnel_for_its_user() {
    let (files, proxy) = (certificates(), Tinyproxy::start().expect("a proxy"));
    let server = files.serve("-cert self -key key").expect("a server");
    for (ca, user, expected) in [
        ("self", "ann:secret@", "ok"),
        ("ca", "ann:secret@", "self-signed"),
        ("self", "", "of HTTPS_PROXY: tunnel error: proxy authorization required"),
    ] {
        let proxies = proxies(&[("HTTPS_PROXY", &format!("http://{user}{}", proxy.address()))]);
        let connector =
            connector().tls(trusting(&files, ca).load().expect("valid")).proxies(proxies);
        let got = connect(&connector, "localhost", server.port.number()).await;
        assert!(got.contains(expected), "{got}");
    }
}
