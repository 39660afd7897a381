//! A proxy that adds what the brokers of the tests lack: mutual TLS, outages, and for the mock a login.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use catga_servers::Certificates;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

// The keys of requests.
const METADATA: u8 = 3;
const SASL_HANDSHAKE: u8 = 17;
const API_VERSIONS: u8 = 18;
const SASL_AUTHENTICATE: u8 = 36;

const SASL_AUTHENTICATION_FAILED: u8 = 58;

/// Who checks passwords.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Login {
    Broker,
    /// Admits only `shop` with the plain password `secret`.
    Proxy,
}

pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    broker: SocketAddr,
    login: Login,
    acceptor: TlsAcceptor,
    pub(super) is_down: watch::Sender<bool>,
    /// Each refused login: its mechanism and its first message.
    pub(super) refused: Mutex<Vec<String>>,
}

impl Proxy {
    pub(super) async fn start(files: &Certificates, broker: &str, login: Login) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = Arc::new(Self {
            address: listener.local_addr().expect("an address"),
            broker: broker.parse().expect("an address"),
            login,
            acceptor: acceptor(files),
            is_down: watch::Sender::new(false),
            refused: Mutex::default(),
        });
        let serving = Arc::clone(&proxy);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (proxy, mut is_down) = (Arc::clone(&serving), serving.is_down.subscribe());
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ = is_down.wait_for(|is_down| *is_down) => {}
                        _ = proxy.serve(client) => {}
                    }
                });
            }
        });
        proxy
    }

    /// Answers one request after the other, as Kafka does.
    async fn serve(&self, client: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut client = self.acceptor.accept(client).await?;
        let mut broker = TcpStream::connect(self.broker).await?;
        let (mut mechanism, mut is_admitted) = (Vec::new(), self.login == Login::Broker);
        loop {
            // A request begins with its key, its version, its id, and the name of the client.
            let request = read_frame(&mut client).await?;
            let (key, version, id) = (request[1], request[3], &request[4..8]);
            let body = &request[10 + usize::from(request[9])..];
            let answer = match key {
                SASL_HANDSHAKE if !is_admitted => {
                    mechanism = body[2..].to_vec();
                    // No error, and one mechanism: the wanted one.
                    [id, &[0, 0, 0, 0, 0, 1], body].concat()
                }
                SASL_AUTHENTICATE if !is_admitted => {
                    let login = [&mechanism[..], b" ", &body[4..]].concat();
                    is_admitted = login == b"PLAIN \0shop\0secret";
                    if !is_admitted {
                        self.refused.lock().push(String::from_utf8_lossy(&login).into_owned());
                    }
                    let error = if is_admitted { 0 } else { SASL_AUTHENTICATION_FAILED };
                    // No message, and no challenge.
                    [id, &[0, error, 0xff, 0xff, 0, 0, 0, 0]].concat()
                }
                _ if is_admitted || key == API_VERSIONS => {
                    broker.write_all(&frame(&request)).await?;
                    self.amended(key, version, read_frame(&mut broker).await?)
                }
                _ => return Ok(()),
            };
            client.write_all(&frame(&answer)).await?;
            client.flush().await?;
        }
    }

    fn amended(&self, key: u8, version: u8, mut answer: Vec<u8>) -> Vec<u8> {
        if key == METADATA {
            // Clients connect to the address that the broker names.
            let [broker, proxy] = [self.broker, self.address]
                .map(|address| [&b"127.0.0.1\0\0"[..], &address.port().to_be_bytes()].concat());
            if let Some(at) = answer.windows(broker.len()).position(|bytes| bytes == broker) {
                answer[at..at + proxy.len()].copy_from_slice(&proxy);
            }
        } else if key == API_VERSIONS && version < 3 && self.login == Login::Proxy {
            // Two more keys, each with its lowest and highest version.
            answer[9] += 2;
            answer
                .splice(10..10, [0, SASL_HANDSHAKE, 0, 1, 0, 1, 0, SASL_AUTHENTICATE, 0, 0, 0, 0]);
        }
        answer
    }
}

fn frame(content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_be_bytes(), content].concat()
}

async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut content = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut content).await?;
    Ok(content)
}

fn acceptor(files: &Certificates) -> TlsAcceptor {
    let [ca, certificate, key] = files.of_server();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).expect("a CA")).expect("valid");
    // The workspace builds rustls with two providers, so it has no default one.
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let provider = Arc::new(ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let verifier = verifier.build().expect("a verifier");
    let chain = vec![CertificateDer::from_pem_file(certificate).expect("a certificate")];
    let config =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.expect("versions").with_client_cert_verifier(verifier);
    let config = config.with_single_cert(chain, PrivateKeyDer::from_pem_file(key).expect("a key"));
    TlsAcceptor::from(Arc::new(config.expect("valid")))
}
