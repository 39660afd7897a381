use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::threads::spawn_os_thread;

/// The maximum number of concurrent lookups: each occupies a thread while `getaddrinfo` runs.
const LOOKUPS_MAX: usize = 64;

/// Resolves names through the operating system, on a bounded number of threads.
///
/// `getaddrinfo` blocks, cannot be cancelled, and takes 5 s for each unresponsive name server
/// (resolv.conf(5)). So each name has one lookup at a time, on its own thread, and all callers
/// share the result. Neither the runtime nor the end of the process waits for the thread.
pub(crate) struct NameResolver {
    getaddrinfo: fn(&str) -> io::Result<Vec<SocketAddr>>,
    /// The callers that wait for each name. Not locked during a lookup.
    waiting: Mutex<Vec<(String, Callers)>>,
}

type Callers = Vec<oneshot::Sender<Found>>;

/// The addresses of a name, without a port, or why the lookup failed.
type Found = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;

/// The resolver of this process.
pub(crate) static SYSTEM_RESOLVER: NameResolver =
    NameResolver::new(|name| Ok((name, 0).to_socket_addrs()?.collect()));

impl NameResolver {
    const fn new(getaddrinfo: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Self {
        Self { getaddrinfo, waiting: Mutex::new(Vec::new()) }
    }

    /// The addresses of `address`, which is `host:port`, in the order of the operating system.
    ///
    /// # Cancel safety
    /// Dropping the future discards the result; the lookup continues.
    pub(crate) async fn resolve(&'static self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let invalid = || {
            let what = format!("`{address}` is not an address such as node1:5001");
            io::Error::new(io::ErrorKind::InvalidInput, what)
        };
        let (name, port) = address.rsplit_once(':').ok_or_else(invalid)?;
        let port = port.parse().map_err(|_| invalid())?;
        let found = self.look_up(name)?.await.map_err(io::Error::other)?;
        let mut found = found.map_err(|(kind, why)| io::Error::new(kind, why))?;
        found.iter_mut().for_each(|address| address.set_port(port));
        Ok(found)
    }

    /// Joins the running lookup of `name`, or starts one.
    fn look_up(&'static self, name: &str) -> io::Result<oneshot::Receiver<Found>> {
        let (sender, found) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if let Some((_, callers)) = waiting.iter_mut().find(|(other, _)| other == name) {
            callers.retain(|caller| !caller.is_closed());
            callers.push(sender);
            return Ok(found);
        }
        if waiting.len() >= LOOKUPS_MAX {
            let what = format!(
                "cannot resolve `{name}`: {LOOKUPS_MAX} other lookups wait for a name server"
            );
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, what));
        }
        let own = name.to_owned();
        let look_up = move || {
            let found = (self.getaddrinfo)(&own).map_err(reason);
            let ended = self.waiting.lock().extract_if(.., |(name, _)| *name == own).next();
            let (_, callers) = ended.unwrap_or_default();
            // Sending fails if the caller is gone.
            callers.into_iter().for_each(|caller| drop(caller.send(found.clone())));
        };
        spawn_os_thread("name lookup", Box::new(look_up))?;
        // The thread takes the callers only after this lock is released.
        waiting.push((name.to_owned(), vec![sender]));
        Ok(found)
    }
}

/// Why a lookup failed. Without free file descriptors, glibc reports the system error 0.
fn reason(error: io::Error) -> (io::ErrorKind, String) {
    match error.raw_os_error() {
        Some(0) => (error.kind(), "the resolver failed without a reason".to_owned()),
        _ => (error.kind(), error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn literal_addresses_need_no_lookup() {
        static NONE: NameResolver = NameResolver::new(|name| panic!("{name} is looked up"));
        for address in ["127.0.0.1:5001", "[::1]:5001"] {
            let found = NONE.resolve(address).await.expect("it is an address");
            assert_eq!(found, [address.parse().expect("it is an address")]);
        }
        for wrong in ["node1", "node1:", "node1:http", "node1:70000"] {
            let error = NONE.resolve(wrong).await.expect_err(wrong);
            assert!(error.to_string().contains(wrong), "{error}");
        }
        let found = SYSTEM_RESOLVER.resolve("localhost:5001").await.expect("every machine has it");
        assert!(!found.is_empty());
        assert!(found.iter().all(|it| it.ip().is_loopback() && it.port() == 5001), "{found:?}");
    }

    #[tokio::test]
    async fn callers_share_the_lookup_of_a_name() {
        static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
        static SILENT: Mutex<()> = Mutex::new(());
        static HANGS: NameResolver = NameResolver::new(|_| {
            LOOKUPS.fetch_add(1, Ordering::SeqCst);
            drop(SILENT.lock());
            Ok(vec![([10, 0, 0, 1], 0).into()])
        });
        let silent = SILENT.lock();
        for _ in 0..100 {
            drop(HANGS.look_up("node1").expect("there is room"));
        }
        let one = HANGS.look_up("node1");
        let two = HANGS.look_up("node1");
        assert_eq!(HANGS.waiting.lock()[0].1.len(), 2, "dropped callers are removed");
        drop(silent);
        for found in [one, two] {
            let found = found.expect("there is room").await.expect("it is answered");
            assert_eq!(found, Ok(vec![([10, 0, 0, 1], 0).into()]));
        }
        assert_eq!(LOOKUPS.load(Ordering::SeqCst), 1);
        assert!(HANGS.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn lookups_are_limited() {
        static SILENT: Mutex<()> = Mutex::new(());
        static HANGS: NameResolver = NameResolver::new(|_| {
            drop(SILENT.lock());
            Err(io::ErrorKind::NotFound.into())
        });
        let silent = SILENT.lock();
        let names = (0..LOOKUPS_MAX).map(|number| format!("node{number}"));
        let waiting: Vec<_> = names.map(|name| HANGS.look_up(&name)).collect();
        let error = HANGS.look_up("one-more").expect_err("there is no room");
        assert!(
            error.to_string().contains("one-more") && error.to_string().contains("64"),
            "{error}"
        );
        drop(silent);
        for found in waiting {
            let found = found.expect("there is room").await.expect("it is answered");
            assert_eq!(found.map_err(|(kind, _)| kind), Err(io::ErrorKind::NotFound));
        }
        HANGS.look_up("one-more").expect("there is room again");
    }
}
