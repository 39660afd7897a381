use std::net::{Ipv4Addr, SocketAddr, UdpSocket as StdSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Two name servers for the names of the nodes, with the resolver configuration. They stop when
/// dropped.
///
/// `/etc/resolv.conf` contains the addresses, so each node runs in a mount namespace with its own
/// version of that file.
#[derive(Debug)]
pub(crate) struct NameServers {
    service: watch::Sender<NameService>,
    /// Behaviour without faults.
    usual: NameService,
    resolv_conf: PathBuf,
    nsswitch_conf: PathBuf,
    /// Aborted when dropped.
    _at_work: JoinSet<()>,
}

/// Behaviour of the name servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NameService {
    /// Both answer immediately.
    #[default]
    Right,
    /// The first does not answer: a resolver asks the second after 5 s (resolv.conf(5)).
    FirstSilent,
    /// Neither answers.
    Silent,
    /// Both answer after a delay.
    Slow(Duration),
    /// Both answer with an unused address.
    Wrong,
}

/// The names and addresses.
#[derive(Clone, Debug)]
pub(crate) struct Zone {
    /// The addresses of `node1`, `node2` and so on.
    pub(crate) hosts: Vec<Ipv4Addr>,
    /// An unused address.
    pub(crate) dead: Ipv4Addr,
}

const PORT: u16 = 53;

/// The length of a message's header, and the longest message over UDP (RFC 1035, 4.1.1 and 2.3.4).
const HEADER_BYTES: usize = 12;
const MESSAGE_BYTES: usize = 512;

/// The type of a question for an IPv4 address (RFC 1035, 3.2.2).
const A: u16 = 1;

impl fmt::Display for NameServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.usual {
            NameService::FirstSilent => f.write_str("two name servers, one of them silent"),
            _ => f.write_str("two name servers"),
        }
    }
}

impl NameServers {
    /// Starts name servers for `zone` at the addresses `at`, which answer as `usual` while no fault
    /// is injected. The configuration for the nodes is written to `dir`.
    ///
    /// # Errors
    /// If this process may not listen there.
    pub(crate) fn start(
        at: [Ipv4Addr; 2],
        zone: &Zone,
        usual: NameService,
        dir: &Path,
    ) -> Result<Self, String> {
        let (service, seen) = watch::channel(usual);
        let mut tasks = JoinSet::new();
        for (number, address) in at.into_iter().enumerate() {
            let socket = listen(SocketAddr::from((address, PORT)))
                .map_err(|error| format!("a name server at {address}:{PORT}: {error}"))?;
            tasks.spawn(serve(socket, number == 0, zone.clone(), seen.clone()));
        }
        let (resolv_conf, nsswitch_conf) = (dir.join("resolv.conf"), dir.join("nsswitch.conf"));
        let servers = at.map(|address| format!("nameserver {address}\n")).concat();
        fs::write(&resolv_conf, servers)
            .and_then(|()| fs::write(&nsswitch_conf, "hosts: files dns\n"))
            .map_err(|error| format!("{}: {error}", resolv_conf.display()))?;
        Ok(Self { service, usual, resolv_conf, nsswitch_conf, _at_work: tasks })
    }

    /// Returns the command prefix that makes a program use these name servers.
    pub(crate) fn launcher(&self) -> Vec<String> {
        // Unmounting must propagate into the namespace: otherwise the disks of other nodes stay in
        // use.
        let script = "mount --bind \"$1\" /etc/resolv.conf && \
                      mount --bind \"$2\" /etc/nsswitch.conf && shift 2 && exec \"$@\"";
        let files = [&self.resolv_conf, &self.nsswitch_conf].map(|path| path.display().to_string());
        let words = ["unshare", "--mount", "--propagation", "slave", "sh", "-c", script, "sh"];
        words.into_iter().map(str::to_owned).chain(files).collect()
    }

    pub(crate) fn set(&self, service: NameService) {
        self.service.send_replace(service);
    }

    /// Ends all faults.
    pub(crate) fn heal(&self) {
        self.set(self.usual);
    }
}

fn listen(at: SocketAddr) -> std::io::Result<UdpSocket> {
    let socket = StdSocket::bind(at)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

/// Answers questions until dropped.
async fn serve(socket: UdpSocket, is_first: bool, zone: Zone, seen: watch::Receiver<NameService>) {
    let socket = std::sync::Arc::new(socket);
    let mut answers = JoinSet::new();
    let mut question = [0; MESSAGE_BYTES];
    loop {
        // `recv_from` fails if an earlier answer could not be delivered.
        let Ok((bytes, from)) = socket.recv_from(&mut question).await else { continue };
        let service = *seen.borrow();
        let delay = match service {
            NameService::Silent => continue,
            NameService::FirstSilent if is_first => continue,
            NameService::Slow(delay) => delay,
            _ => Duration::ZERO,
        };
        let Some(answer) = answer(&question[..bytes], &zone, service) else { continue };
        let socket = std::sync::Arc::clone(&socket);
        answers.spawn(async move {
            tokio::time::sleep(delay).await;
            let _ = socket.send_to(&answer, from).await;
        });
        while answers.try_join_next().is_some() {}
    }
}

/// Returns the answer to a question (RFC 1035, 4.1), or `None` if it is malformed.
fn answer(question: &[u8], zone: &Zone, service: NameService) -> Option<Vec<u8>> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    loop {
        let length = usize::from(*question.get(at)?);
        at += 1;
        if length == 0 {
            break;
        }
        labels.push(std::str::from_utf8(question.get(at..at + length)?).ok()?);
        at += length;
    }
    let kind = u16::from_be_bytes(question.get(at..at + 2)?.try_into().ok()?);
    let number = labels.concat().strip_prefix("node").and_then(|number| number.parse().ok());
    let host = number.and_then(|number: usize| zone.hosts.get(number.checked_sub(1)?));
    let host = host.map(|host| if service == NameService::Wrong { zone.dead } else { *host });
    let found = host.filter(|_| kind == A);
    // Flags of a response with recursion available; code 3 is NXDOMAIN.
    let code = if host.is_some() { 0x80 } else { 0x83 };
    let mut answer = question[..2].to_vec();
    answer.extend([0x81, code, 0, 1, 0, u8::from(found.is_some()), 0, 0, 0, 0]);
    answer.extend(question.get(HEADER_BYTES..at + 4)?);
    if let Some(found) = found {
        // The name of the question, type A, class IN, a time to live of 0, 4 bytes.
        answer.extend([0xc0, 0x0c, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        answer.extend(found.octets());
    }
    Some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(name: &str, kind: u8) -> Vec<u8> {
        let mut question = vec![7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            question.push(u8::try_from(label.len()).expect("a short label"));
            question.extend(label.as_bytes());
        }
        question.extend([0, 0, kind, 0, 1]);
        question
    }

    #[test]
    fn names_of_nodes_are_resolved() {
        let hosts = vec![Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2)];
        let zone = Zone { hosts, dead: Ipv4Addr::new(10, 0, 0, 9) };
        let asked = |name, kind, service| answer(&question(name, kind), &zone, service);
        let found = asked("node2", 1, NameService::Right).expect("an answer");
        assert_eq!((found[..2].to_vec(), found[3], found[7]), (vec![7, 7], 0x80, 1));
        assert!(found.ends_with(&[10, 0, 0, 2]));
        // The name exists, and has no address of that type.
        let other = asked("node2", 28, NameService::Right).expect("an answer");
        assert_eq!((other[3], other[7]), (0x80, 0));
        let missing = asked("node3", 1, NameService::Right).expect("an answer");
        assert_eq!((missing[3], missing[7]), (0x83, 0));
        let wrong = asked("node1", 1, NameService::Wrong).expect("an answer");
        assert!(wrong.ends_with(&zone.dead.octets()));
        assert_eq!(answer(&question("node1", 1)[..15], &zone, NameService::Right), None);
    }
}
