//! Sends requests to the HTTP API of a node.

use std::io;
use std::net::SocketAddr;
use std::ops::Deref;
use std::time::Duration;

use catga::host::read_text;
use catga_host::tls_client::NO_TLS;
use catga_operator_api::health::Health;
use catga_operator_api::problem::ProblemSummary;
use hyper::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::Status;
use crate::admin_token::{TOKEN_FILE, TokenSource, operator_token};
use crate::client::{Answer, Call, Client, RequestError};
use crate::data_dir::{data_dirs, directory_of};
use crate::failure::CommandError;
use crate::output::printable;

/// The timeout of a connection attempt to one of several addresses of a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a node of a list may take to answer, before the next one is tried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The code of a response that is neither the expected one nor a problem of a node.
const UNEXPECTED: &str = "unexpected-response";

/// The HTTP API of a node.
pub(crate) struct NodeApi {
    /// The address as the operator wrote it, such as `http://localhost:5001`.
    pub(crate) at: String,
    client: Client,
}

/// A response, with the address of the server that sent it.
#[derive(Debug)]
pub(crate) struct Response {
    at: String,
    answer: Answer,
}

/// The body of a response. It dereferences to its type in `catga_operator_api`.
#[derive(Debug)]
pub(crate) struct Reply<T> {
    pub(crate) body: T,
    /// The body as the node has sent it, for `-o json`. A newer node may send fields that `T` lacks.
    pub(crate) json: Value,
}

impl<T: DeserializeOwned> Reply<T> {
    /// The items of the list `field`, as the node has sent them.
    pub(crate) fn sent(&self, field: &str) -> &[Value] {
        self.json[field].as_array().map_or(&[], Vec::as_slice)
    }

    /// Replaces `field` in the JSON and in the body, for a command that joins several pages.
    pub(crate) fn set(&mut self, field: &str, value: Value) -> serde_json::Result<()> {
        if let Some(fields) = self.json.as_object_mut() {
            fields.insert(field.to_owned(), value);
        }
        self.body = T::deserialize(&self.json)?;
        Ok(())
    }
}

impl<T> Deref for Reply<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.body
    }
}

impl Response {
    /// Decodes the body. If the node has rejected the request, the error is its reason.
    pub(crate) fn reply<T: DeserializeOwned>(&self) -> Result<Reply<T>, CommandError> {
        let json = self.answer.json::<Value>().ok_or_else(|| rejection(self))?;
        match T::deserialize(&json) {
            Ok(body) => Ok(Reply { body, json }),
            Err(_) if !self.status.is_success() => Err(rejection(self)),
            Err(error) => {
                let why = format!("cannot decode the response of {}: {error}", self.at);
                Err(CommandError::new(UNEXPECTED, why))
            }
        }
    }

    /// The code and the detail of the problem document with which a node rejects a request.
    pub(crate) fn problem(&self) -> Option<CommandError> {
        let ProblemSummary { code, detail, .. } = self.answer.json()?;
        Some(CommandError::new(code.as_deref().unwrap_or(UNEXPECTED), printable(&detail?)))
    }
}

impl Deref for Response {
    type Target = Answer;

    fn deref(&self) -> &Answer {
        &self.answer
    }
}

impl NodeApi {
    /// The API of the first node in `list` that answers a read. No other node gets a later request, so no change is
    /// repeated. Each request may take the time `limit`.
    pub(crate) async fn new(list: &str, limit: Duration) -> Result<Self, CommandError> {
        let words = list.split(|char: char| char.is_whitespace() || ",;\"'".contains(char));
        let addresses: Vec<_> = words.filter(|word| !["", "[", "]"].contains(word)).collect();
        if let [at] = addresses[..] {
            return Self::of(at, limit).await;
        }
        let mut why = format!("`{list}` names no node that answers; check --at or CATGA_AT");
        for at in addresses {
            let probe = async {
                let mut api = Self::of(at, limit).await?;
                let answer = api.send(&Call::get("/cluster/status")).await?;
                let is_node = answer.status == 401 || answer.json::<Status>().is_some();
                if is_node { Ok(api) } else { Err(rejection(&answer)) }
            };
            why += &match timeout(PROBE_TIMEOUT, Box::pin(probe)).await {
                Ok(Ok(api)) => return Ok(api),
                Ok(Err(error)) => format!("\n{error}"),
                Err(_) => format!("\n{at}: no response within {PROBE_TIMEOUT:?}"),
            };
        }
        Err(CommandError::new("unreachable", why))
    }

    async fn of(at: &str, timeout: Duration) -> Result<Self, CommandError> {
        let (is_https, address, prefix) = split(at)?;
        let mut client =
            Client::new(resolve(at).await.map_err(|why| CommandError::new("unreachable", why))?)
                .host(address)
                .below(prefix)
                .timeout(timeout);
        if is_https {
            client = client.https()?;
        }
        Ok(Self { at: at.to_owned(), client })
    }

    pub(crate) async fn send(&mut self, call: &Call) -> Result<Response, CommandError> {
        let at = self.at.clone();
        let error = match self.client.send(call).await {
            Ok(answer) => return Ok(Response { at, answer }),
            Err(error) => error,
        };
        // Without a connection the request was not executed.
        let is_unsent =
            matches!(error, RequestError::NotConnected(_) | RequestError::InvalidRequest(_));
        let why = match error {
            RequestError::NotConnected(error) if error.to_string().contains(NO_TLS) => {
                format!("{at}: the server there does not use TLS; use http:// in place of https://")
            }
            // A failed handshake.
            RequestError::NotConnected(error) if error.kind() == io::ErrorKind::InvalidData => {
                format!(
                    "{at}: {error}; check that the node serves HTTPS, and set SSL_CERT_FILE to the file of its CA"
                )
            }
            RequestError::NotConnected(_) => {
                format!(
                    "{at}: {error}; start a node there, or set --at to the address of a running one"
                )
            }
            error => format!("{at}: {error}"),
        };
        Err(CommandError::new(if is_unsent { "unreachable" } else { "no-response" }, why))
    }

    /// Sends `call` with the admin token of the node. A rejected token is an error.
    pub(crate) async fn send_as_operator(&mut self, call: Call) -> Result<Response, CommandError> {
        let (token, source) = token_for(self).await?;
        let answer = self.send(&call.header("authorization", format!("Bearer {token}"))).await?;
        if answer.status == StatusCode::UNAUTHORIZED {
            let why = format!("{}: {}\n{}", self.at, rejection(&answer), source.advice());
            return Err(CommandError::new("unauthorized", why));
        }
        Ok(answer)
    }

    /// Sends `call` with the admin token. A response without `status` is an error.
    pub(crate) async fn request(
        &mut self,
        call: Call,
        status: StatusCode,
    ) -> Result<Response, CommandError> {
        expect(self.send_as_operator(call).await?, status)
    }

    /// Reads `path` with the admin token.
    pub(crate) async fn get<T: DeserializeOwned>(
        &mut self,
        path: &str,
    ) -> Result<Reply<T>, CommandError> {
        self.request(Call::get(path), StatusCode::OK).await?.reply()
    }

    pub(crate) async fn status(&mut self) -> Result<Status, CommandError> {
        let (answer, _) = self.read_status().await?;
        Ok(answer.reply()?.body)
    }

    /// The response to `/cluster/status`, and whether it required the admin token, as on a server with authentication.
    pub(crate) async fn read_status(&mut self) -> Result<(Response, bool), CommandError> {
        let call = Call::get("/cluster/status");
        let answer = self.send(&call).await?;
        if answer.status != StatusCode::UNAUTHORIZED {
            return Ok((answer, false));
        }
        Ok((self.send_as_operator(call).await?, true))
    }

    /// The name of the node, from a probe: it needs no credential.
    pub(crate) async fn name(&mut self) -> Result<String, CommandError> {
        let answer = self.send(&Call::get("/livez")).await?;
        match answer.json::<Health>().and_then(|health| health.node) {
            Some(node) => Ok(node),
            None if answer.status.is_success() => Err(CommandError::new(
                "starting",
                format!("{}: the node is starting; try again later", self.at),
            )),
            None => Err(rejection(&answer)),
        }
    }
}

/// The value of `--at` if the command line has none.
pub(crate) fn default_at() -> String {
    let given = std::env::var("CATGA_AT").ok().filter(|at| !at.trim().is_empty());
    given.unwrap_or_else(|| "http://localhost:5001".to_owned())
}

/// Returns the reason of the node as an error, unless the response has `status`.
pub(crate) fn expect(answer: Response, status: StatusCode) -> Result<Response, CommandError> {
    if answer.status == status { Ok(answer) } else { Err(rejection(&answer)) }
}

/// The reason why a node, or another server at its address, rejected a request.
pub(crate) fn rejection(answer: &Response) -> CommandError {
    answer.problem().unwrap_or_else(|| {
        let why = format!(
            "the server at {} responded with status {}; a proxy may have answered in place of a node: check \
             the proxy, or set --at to the address of a node, with the prefix of its routes if they have one",
            answer.at, answer.status
        );
        CommandError::new(UNEXPECTED, why)
    })
}

/// The URL of the node at `at`, without a slash at its end.
pub(crate) fn base_url(at: &str) -> Result<String, String> {
    let (is_https, host, prefix) = split(at)?;
    Ok(format!("{}://{host}{prefix}", if is_https { "https" } else { "http" }))
}

/// Whether `at` is HTTPS, its host with the port, and the path below which the node has its routes.
fn split(at: &str) -> Result<(bool, &str, &str), String> {
    let (scheme, host) = at.split_once("://").unwrap_or(("http", at));
    let is_https = scheme.eq_ignore_ascii_case("https");
    let host = host.trim_end_matches('/');
    let (host, prefix) = host.split_at(host.find('/').unwrap_or(host.len()));
    let is_of_a_page = prefix.contains("/cluster/") || prefix.contains(['?', '#']);
    if !(is_https || scheme.eq_ignore_ascii_case("http")) || is_of_a_page {
        return Err(format!(
            "{at} is not the address of a node: it must have no path but the prefix of its routes, such as \
             http://localhost:5001 or http://localhost:3000/flows"
        ));
    }
    Ok((is_https, host, prefix))
}

/// The addresses of the node at `at`. Of several, it returns the first that accepts a connection, and tries IPv4
/// before IPv6.
async fn resolve(at: &str) -> Result<Vec<SocketAddr>, String> {
    let (is_https, host, _) = split(at)?;
    // Without `https`, a missing port is more likely a mistake than port 80.
    let lacks_port = is_https && (host.ends_with(']') || !host.contains(':'));
    let found =
        tokio::net::lookup_host([host, if lacks_port { ":443" } else { "" }].concat()).await;
    let (mut found, others): (Vec<_>, Vec<_>) = found
        .map_err(|error| format!("{at}: {error}; use an address such as http://localhost:5001"))?
        .partition(SocketAddr::is_ipv4);
    found.extend(others);
    if found.len() > 1 {
        found = vec![first_accepting(&found).await];
    }
    if found.is_empty() { Err(format!("{at} has no address")) } else { Ok(found) }
}

/// The first of `addresses` that accepts a connection; the first of all if none does.
async fn first_accepting(addresses: &[SocketAddr]) -> SocketAddr {
    for address in addresses {
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            return *address;
        }
    }
    addresses[0]
}

/// The admin token of the node `api`: from `ADMIN_TOKEN`, or from its data directory, which is `DATA_DIR` or the
/// subdirectory with its name.
async fn token_for(api: &mut NodeApi) -> Result<(String, TokenSource), CommandError> {
    let dir = data_dirs().map_err(|error| CommandError::of(&error))?;
    if let Some(token) = operator_token()? {
        return Ok((token, TokenSource::Variable));
    }
    let mut path = dir.join(TOKEN_FILE);
    if !path.exists() {
        path = directory_of(&api.name().await?, &dir).join(TOKEN_FILE);
    }
    let token = read_text(&path).map_err(|error| {
        let why = format!(
            "cannot read the admin token in {}: {error}\nrun this command on the machine of the node and \
             with its DATA_DIR, or set ADMIN_TOKEN",
            path.display()
        );
        CommandError::new("unauthorized", why)
    })?;
    Ok((token, TokenSource::File(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn localhost_is_resolved_to_ipv4_first() {
        let resolved = async |at| resolve(at).await.expect("it has an address");
        assert_eq!(resolved("http://[::1]:5001/").await, ["[::1]:5001".parse().expect("one")]);
        assert_eq!(resolved("HTTP://[::1]:5001").await, ["[::1]:5001".parse().expect("one")]);
        assert!(resolved("http://localhost:5001").await.iter().all(SocketAddr::is_ipv4));
    }

    #[tokio::test]
    async fn a_path_is_rejected_with_what_to_write() {
        for at in ["localhost:5001/cluster/status", "ftp://localhost:5001"] {
            let why = resolve(at).await.expect_err("it is not a node");
            assert!(why.starts_with(at) && why.contains("no path"), "{why}");
        }
    }

    #[tokio::test]
    async fn an_address_that_accepts_is_preferred() {
        let bind =
            async || tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.expect("it listens");
        let closed = bind().await;
        let open = bind().await;
        let address =
            |listener: &tokio::net::TcpListener| listener.local_addr().expect("it has one");
        let both = [address(&closed), address(&open)];
        drop(closed);
        assert_eq!(first_accepting(&both).await, both[1]);
        drop(open);
        assert_eq!(first_accepting(&both).await, both[0]);
    }

    #[tokio::test]
    async fn a_request_names_the_host_of_the_address() {
        use std::io::{BufRead, BufReader};

        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("it listens");
        let at = listener.local_addr().expect("it has an address").to_string();
        let server = std::thread::spawn(move || {
            let (stream, _) = listener.accept().expect("a connection");
            let lines = BufReader::new(stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>()
        });
        let mut api = NodeApi::new(&at, Duration::from_secs(15)).await.expect("an address");
        api.send(&Call::get("/livez")).await.expect_err("the server closes the connection");
        let head = server.join().expect("it has read the request");
        assert!(head.contains(&format!("host: {at}")), "{head:?}");
    }

    #[test]
    fn only_a_problem_document_is_attributed_to_a_node() {
        let why = |body: &'static str| {
            let status = StatusCode::BAD_GATEWAY;
            let answer = Answer { status, body: body.into(), position: None, visible: true };
            rejection(&Response { at: "front:80".to_owned(), answer }).detail
        };
        assert_eq!(why(r#"{"detail":"no leader"}"#), "no leader");
        let other = why("<html>");
        assert!(other.starts_with("the server at front:80") && other.contains("proxy"), "{other}");
    }
}
