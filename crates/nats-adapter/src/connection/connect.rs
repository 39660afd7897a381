//! Configures the client library, and explains why it cannot connect.

use std::error::Error;
use std::io;
use std::path::Path;
use std::time::Duration;

use async_nats::rustls::crypto::{CryptoProvider, ring};
use async_nats::{Auth, AuthError, Client, ConnectError, ConnectErrorKind, ConnectOptions, Event};
use catga_host::tls_client::{self, TlsClient};
use catga_tape::StoreError;
use nkeys::KeyPair;

use super::failover::{Outage, choose_server};
use crate::NatsOptions;
use crate::options::Login;

/// The timeout for each server, including TLS and the login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

const RECONNECT_DELAY_STEP: Duration = Duration::from_millis(20);
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(500);

/// The client drops messages beyond this number in a subscription. The flow control of JetStream lets a reader fall
/// behind by 32 MiB (`JsFlowControlMaxPending`), which may be many small records. Memory is allocated as needed.
const SUBSCRIPTION_MESSAGES_MAX: usize = 1 << 19;

/// What a connection is used for.
pub(crate) struct Role {
    /// The name of the client at the server.
    pub(crate) name: &'static str,
    /// Responses arrive below it.
    pub(crate) inbox_prefix: String,
    /// The client disconnects after three intervals without a pong. A ping waits behind all that was sent before.
    pub(crate) ping_interval: Duration,
    /// True if it [leaves a frozen server](super::failover) of a cluster much sooner.
    pub(crate) fails_over: bool,
}

impl Role {
    /// With the prefix that clients of NATS use by default.
    pub(super) fn new(name: &'static str) -> Self {
        let ping_interval = Duration::from_secs(1);
        Self { name, inbox_prefix: "_INBOX".to_owned(), ping_interval, fails_over: false }
    }
}

/// Tries each server once. The client then reconnects without a limit, and passes its events to `observe`.
pub(super) async fn connect(
    options: &NatsOptions,
    role: &Role,
    observe: impl Fn(Event) + Send + Sync + 'static,
) -> Result<Client, StoreError> {
    let client = with_login(options)?
        .name(role.name)
        .custom_inbox_prefix(&role.inbox_prefix)
        .connection_timeout(CONNECT_TIMEOUT)
        .ping_interval(role.ping_interval)
        .subscription_capacity(SUBSCRIPTION_MESSAGES_MAX)
        .reconnect_delay_callback(reconnect_delay)
        .event_callback(move |event| {
            observe(event);
            std::future::ready(())
        });
    let mut client = with_tls(client, options)?;
    if role.fails_over {
        let outage = parking_lot::Mutex::new(Outage::default());
        let choose = move |servers, former| choose_server(outage.lock().untried(servers, former));
        client = client.reconnect_to_server_callback(choose);
    }
    let urls: Vec<_> = options.endpoints().iter().map(ToString::to_string).collect();
    client.connect(urls).await.map_err(|error| not_connected(&error, options))
}

/// The delay before the attempt with this number, from 1.
fn reconnect_delay(attempt: usize) -> Duration {
    let steps = u32::try_from(attempt.saturating_sub(2)).unwrap_or(u32::MAX);
    RECONNECT_DELAY_STEP.saturating_mul(steps).min(RECONNECT_DELAY_MAX)
}

fn with_login(options: &NatsOptions) -> Result<ConnectOptions, StoreError> {
    match options.login().cloned() {
        None => Ok(ConnectOptions::new()),
        Some(Login::User { name, password }) => {
            Ok(ConnectOptions::with_user_and_password(name, password))
        }
        Some(Login::Token(token)) => Ok(ConnectOptions::with_token(token)),
        Some(Login::File(path)) => {
            // The client would report an invalid file as a refusal by the server.
            sign_in(&path, &[])?;
            Ok(ConnectOptions::with_auth_callback(move |nonce| {
                std::future::ready(sign_in(&path, &nonce).map_err(AuthError::new))
            }))
        }
    }
}

/// Signs the `nonce` of a server with a `.creds` file. It reads the file each time, so that it can be renewed.
fn sign_in(path: &Path, nonce: &[u8]) -> Result<Auth, StoreError> {
    let invalid = |why| unreadable(path, &io::Error::other(why));
    let text = catga_host::read_text(path).map_err(|error| unreadable(path, &error))?;
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    let is_marker = |line: &str| line.contains("---") && line.ends_with("---");
    // The JWT and then the seed, each on one line between two markers.
    let mut values = lines
        .windows(3)
        .filter(|lines| is_marker(lines[0]) && is_marker(lines[2]))
        .map(|lines| lines[1])
        .filter(|value| !value.is_empty() && !value.contains(' '));
    let jwt = values.next().ok_or_else(|| invalid("it has no JWT of a user"))?;
    let key = values.next().and_then(|seed| KeyPair::from_seed(seed).ok());
    let signature = key.and_then(|key| key.sign(nonce).ok());
    let mut auth = Auth::new();
    auth.jwt = Some(jwt.to_owned());
    auth.signature = Some(signature.ok_or_else(|| invalid("it has no valid seed of a key"))?);
    Ok(auth)
}

fn with_tls(client: ConnectOptions, options: &NatsOptions) -> Result<ConnectOptions, StoreError> {
    // The client uses the provider of the process, also if only the server asks for TLS. rustls panics if the process
    // has none and is built with several.
    if CryptoProvider::get_default().is_none() {
        // It fails if another thread was faster.
        #[allow(
            deprecated,
            reason = "ring lacks post-quantum algorithms, but needs only a C compiler"
        )]
        let _ = ring::default_provider().install_default();
    }
    if !options.requires_tls() {
        return Ok(client);
    }
    let invalid = |variables| move |why| StoreError::Unusable(format!("{why}: check {variables}"));
    let identity = options.tls_identity.as_ref().map(|(certificate, key)| (&**certificate, &**key));
    let tls = TlsClient::new().ca(options.tls_ca.as_deref()).renewed();
    // First alone, so that an error names the variable of its file.
    tls.load().map_err(invalid("Nats__TlsCa"))?;
    let config =
        tls.identity(identity).load().map_err(invalid("Nats__TlsCert and Nats__TlsKey"))?;
    Ok(client.tls_client_config(config).require_tls(true))
}

fn unreadable(path: &Path, error: &io::Error) -> StoreError {
    let path = path.display();
    StoreError::Unusable(format!("cannot read {path} ({error}): check Nats__Credentials"))
}

fn not_connected(error: &ConnectError, options: &NatsOptions) -> StoreError {
    let io = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    // The client reports most failures of a handshake as errors of I/O.
    let of_tls = tls_client::explain(error);
    let cause = match io {
        Some(io) if io.raw_os_error().is_some() => io.kind().to_string(),
        _ => error.source().map_or_else(|| error.to_string(), ToString::to_string),
    };
    match error.kind() {
        ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
            StoreError::Unusable(refused(options.login()))
        }
        kind if of_tls.is_some() || kind == ConnectErrorKind::Tls => {
            // Drop the text after the semicolon, which recommends functions of the client library.
            let cause = cause.split("; ").next().unwrap_or_default();
            let cause = if cause.contains("does not offer it") {
                "the server does not offer TLS"
            } else {
                of_tls.as_deref().unwrap_or(cause)
            };
            StoreError::Unusable(format!(
                "cannot use TLS with NATS at {options} ({cause}): check Nats__Url, Nats__TlsCa, Nats__TlsCert and \
                 Nats__TlsKey"
            ))
        }
        ConnectErrorKind::ServerParse | ConnectErrorKind::Configuration => {
            StoreError::Unusable(format!("cannot use NATS at {options} ({cause}): check Nats__Url"))
        }
        _ => StoreError::Unavailable(format!(
            "cannot reach NATS at {options} ({cause}): start it with nats-server -js, or set Nats__Url"
        )),
    }
}

fn refused(login: Option<&Login>) -> String {
    match login {
        Some(Login::User { name, .. }) => {
            format!("NATS refuses the user {name:?}: check Nats__User and Nats__Password")
        }
        Some(Login::Token(_)) => "NATS refuses the token: check Nats__Token".to_owned(),
        Some(Login::File(path)) => {
            format!("NATS refuses the credentials in {}: check Nats__Credentials", path.display())
        }
        None => "NATS requires credentials: set Nats__User and Nats__Password, Nats__Token, or \
                 Nats__Credentials"
            .to_owned(),
    }
}
