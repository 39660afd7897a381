use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{MachineCheck, Severity};
use crate::name_resolver::SYSTEM_RESOLVER;

/// Two unresponsive name servers, each asked twice for 5 s (resolv.conf(5), `timeout` and `attempts`).
const LOOKUP_WAIT: Duration = Duration::from_secs(20);

/// A working name server answers sooner.
const SLOW: Duration = Duration::from_secs(1);

/// Resolves the names in `peers`, which are `host:port`.
pub(super) async fn check(mut peers: Vec<String>) -> MachineCheck {
    let is_name = |peer: &String| {
        let host = peer.rsplit_once(':').map_or(peer.as_str(), |(host, _)| host);
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_err()
    };
    peers.sort_unstable();
    let mut lookups = Vec::new();
    for peer in peers.into_iter().filter(is_name) {
        lookups.push(async move {
            let start = Instant::now();
            // Avoids tokio's resolver, because dropping a runtime waits for its lookups.
            let found = match timeout(LOOKUP_WAIT, SYSTEM_RESOLVER.resolve(&peer)).await {
                Ok(Ok(addresses)) if addresses.is_empty() => Err("no address".to_owned()),
                Ok(Ok(_)) => Ok(()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err(format!("no answer in {LOOKUP_WAIT:?}")),
            };
            (peer, found.map(|()| start.elapsed()))
        });
    }
    evaluate(&join_all(lookups).await)
}

fn evaluate(lookups: &[(String, Result<Duration, String>)]) -> MachineCheck {
    let failed = lookups.iter().filter_map(|(peer, found)| {
        found.as_ref().err().map(|why| format!("cannot resolve {peer}: {why}"))
    });
    let failed: Vec<_> = failed.collect();
    let longest = lookups.iter().filter_map(|(_, found)| found.as_ref().ok()).max();
    let (severity, found) = match longest {
        _ if !failed.is_empty() => (Severity::Error, failed.join("; ")),
        None => (Severity::Good, "none needs to be resolved".to_owned()),
        Some(longest) if *longest > SLOW => {
            let why = "a name server of /etc/resolv.conf may not answer";
            (
                Severity::Warning,
                format!("the members are found, but only after {longest:.1?}: {why}"),
            )
        }
        Some(longest) => (Severity::Good, format!("the members are found, in {longest:.1?}")),
    };
    MachineCheck::new("names", severity, found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn addresses_need_no_name_server() {
        let peers = ["127.0.0.1:5001", "[::1]:5001"].map(ToOwned::to_owned).to_vec();
        assert_eq!(check(peers).await.found, "none needs to be resolved");
        let found = check(vec!["localhost:5001".to_owned()]).await;
        assert!(found.severity == Severity::Good && found.found.contains("found, in"), "{found}");
    }

    #[test]
    fn a_lookup_does_not_delay_the_end_of_the_runtime() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().max_blocking_threads(1).build().expect("a runtime");
        let (release, released) = std::sync::mpsc::channel::<()>();
        drop(runtime.spawn_blocking(move || released.recv()));
        let found = runtime.block_on(check(vec!["localhost:5001".to_owned()]));
        drop(release);
        assert_eq!(found.severity, Severity::Good, "{found}");
    }

    #[test]
    fn failed_and_slow_lookups_are_reported() {
        let found = |took| ("node1:5001".to_owned(), Ok(Duration::from_secs(took)));
        let missing = ("node2:5001".to_owned(), Err("unknown".to_owned()));
        let slow = evaluate(&[found(0), found(5)]);
        assert!(slow.severity == Severity::Warning && slow.found.contains("after 5.0s"), "{slow}");
        let failed = evaluate(&[found(0), missing]);
        assert_eq!(failed.severity, Severity::Error);
        assert_eq!(failed.found, "cannot resolve node2:5001: unknown");
    }
}
