//! Reads the URL of one server, or of several nodes of a cluster.

use lapin::uri::AMQPUri;

/// The heartbeat interval in seconds. A connection counts as broken after two missed heartbeats.
const HEARTBEAT: u16 = 10;

const CONNECT_TIMEOUT_MS: u64 = 10_000;

/// The same for one of several nodes, so that two silent ones leave time for a third within one call.
const FAILOVER_TIMEOUT_MS: u64 = 5_000;

const INVALID: &str = "its URL is not like `amqp://user:password@host:5672/vhost`, or `amqp://a,b/vhost` for several \
                       hosts; in a password, write `@` as `%40`, `/` as `%2F` and `#` as `%23`";

const MIXED: &str = "its URLs must all have the same scheme and the same virtual host";

/// Returns one URL for each host. Errors never quote the text, which may contain a password.
pub(crate) fn parse(text: &str) -> Result<Vec<AMQPUri>, &'static str> {
    let text = catga_host::trimmed(text).trim_matches(['"', '\'']);
    let mut urls = Vec::new();
    for url in split(text) {
        let (scheme, rest) = url.split_once("://").unwrap_or(("amqp", url));
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        // It would be a virtual host that has further hosts in its name, and perhaps their passwords.
        if path.split_once([',', ';']).is_some_and(|(_, more)| more.contains(['@', '/'])) {
            return Err(INVALID);
        }
        let (login, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        // A `?` in the password would make its beginning a port or a host.
        if path.split_once('?').is_some_and(|(_, query)| query.contains('@')) {
            return Err(INVALID);
        }
        let hosts = Vec::from_iter(hosts.split(is_separator).filter(|host| !host.is_empty()));
        // The client would take an empty URL for localhost.
        if rest.chars().all(is_separator) {
            return Err(INVALID);
        }
        for host in if hosts.is_empty() { vec![""] } else { hosts } {
            let url = format!("{scheme}://{login}{host}{path}");
            urls.push(url.parse::<AMQPUri>().map_err(|_| INVALID)?);
        }
    }
    let timeout_ms = if urls.len() > 1 { FAILOVER_TIMEOUT_MS } else { CONNECT_TIMEOUT_MS };
    for url in &mut urls {
        // A URL that ends with a slash has the empty virtual host, which RabbitMQ does not have.
        if url.vhost.is_empty() {
            "/".clone_into(&mut url.vhost);
        }
        url.query.heartbeat.get_or_insert(HEARTBEAT);
        url.query.connection_timeout.get_or_insert(timeout_ms);
    }
    // A failover would otherwise drop TLS, or lead to other queues.
    if urls.iter().all(|url| url.scheme == urls[0].scheme && url.vhost == urls[0].vhost) {
        Ok(urls)
    } else {
        Err(MIXED)
    }
}

/// Splits only before a scheme, since a password may contain a separator.
fn split(text: &str) -> Vec<&str> {
    let mut urls = Vec::new();
    let mut start = 0;
    for (at, _) in text.match_indices("://") {
        let before = text[..at].trim_end_matches(|c: char| c.is_ascii_alphabetic());
        if before.ends_with(is_separator) {
            urls.push(before[start..].trim_end_matches(is_separator));
            start = before.len();
        }
    }
    urls.push(text[start..].trim_end_matches(is_separator));
    urls
}

fn is_separator(c: char) -> bool {
    c == ',' || c == ';' || c.is_whitespace()
}
