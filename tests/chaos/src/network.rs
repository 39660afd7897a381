use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use parking_lot::Mutex;

use crate::command::call;

/// A network namespace for each node, and a bridge that connects them and the clients.
///
/// A link can be cut in one direction: the sender's ARP entry for the receiver gets an unused hardware address. As
/// with a cut cable, the sender gets no error. The namespaces are removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Network {
    /// Prefix of all names of this run.
    tag: String,
    /// Second and third byte of the addresses.
    subnet: (u8, u8),
    nodes: usize,
    cuts: Mutex<BTreeSet<(usize, usize)>>,
}

/// An unused hardware address.
const UNUSED_ADDRESS: &str = "02:ca:76:a0:00:00";

impl Network {
    /// Creates the networks.
    ///
    /// # Errors
    /// If this process may not create them.
    pub(crate) fn create(nodes: usize) -> Result<Self, String> {
        remove_stale_networks();
        let pid = std::process::id();
        let [_, _, third, fourth] = pid.to_be_bytes();
        // Avoids the usual subnets of virtual machines and containers, and those of other runs.
        let subnet = (64 + third % 64, fourth);
        let cuts = Mutex::default();
        let network = Self { tag: format!("catga{pid}"), subnet, nodes, cuts };
        network.set_up()?;
        Ok(network)
    }

    fn set_up(&self) -> Result<(), String> {
        let (tag, hub) = (&self.tag, self.hub());
        ip(&format!("netns add {hub}"))?;
        ip(&format!("-n {hub} link add hub type bridge"))?;
        ip(&format!("-n {hub} link set hub up"))?;
        ip(&format!("link add {tag} type veth peer name clients netns {hub}"))?;
        ip(&format!("-n {hub} link set clients master hub up"))?;
        for address in self.clients() {
            ip(&format!("addr add {address}/24 dev {tag}"))?;
        }
        ip(&format!("link set {tag} up"))?;
        for node in 0..self.nodes {
            let (namespace, mac) = (self.namespace(node), mac(node));
            ip(&format!("netns add {namespace}"))?;
            ip(&format!(
                "-n {hub} link add n{node} type veth peer name eth0 address {mac} netns {namespace}"
            ))?;
            ip(&format!("-n {hub} link set n{node} master hub up"))?;
            ip(&format!("-n {namespace} addr add {}/24 dev eth0", self.host(node)))?;
            ip(&format!("-n {namespace} link set lo up"))?;
            ip(&format!("-n {namespace} link set eth0 up"))?;
        }
        // Static entries prevent ARP from repairing a cut.
        for (from, to) in self.links() {
            self.set(from, to, &mac(to))?;
        }
        Ok(())
    }

    /// Returns the addresses of this process.
    pub(crate) fn clients(&self) -> [Ipv4Addr; 2] {
        [254, 253].map(|last| self.address(last))
    }

    /// Returns an unused address.
    pub(crate) fn dead_address(&self) -> Ipv4Addr {
        self.address(252)
    }

    pub(crate) fn host(&self, node: usize) -> Ipv4Addr {
        self.address(u8::try_from(node + 1).unwrap_or(u8::MAX))
    }

    /// Returns the URLs of all nodes by name, on consecutive ports from `first` on.
    pub(crate) fn members(&self, first: u16) -> String {
        let members = (1..=self.nodes).zip(first..);
        let urls: Vec<_> =
            members.map(|(node, port)| format!("http://node{node}:{port}")).collect();
        urls.join(",")
    }

    /// Returns the command prefix that starts a program in a node's network.
    pub(crate) fn launcher(&self, node: usize) -> [String; 2] {
        ["nsenter".to_owned(), format!("--net=/run/netns/{}", self.namespace(node))]
    }

    /// Cuts links, each from one node to another.
    pub(crate) fn cut(&self, links: &[(usize, usize)]) -> Result<(), String> {
        for &(from, to) in links {
            self.cuts.lock().insert((from, to));
            self.set(from, to, UNUSED_ADDRESS)?;
        }
        Ok(())
    }

    /// Restores all links.
    pub(crate) fn heal(&self) -> Result<(), String> {
        let cuts = std::mem::take(&mut *self.cuts.lock());
        cuts.into_iter().try_for_each(|(from, to)| self.set(from, to, &mac(to)))
    }

    fn set(&self, from: usize, to: usize, mac: &str) -> Result<(), String> {
        let (namespace, host) = (self.namespace(from), self.host(to));
        ip(&format!("-n {namespace} neigh replace {host} lladdr {mac} dev eth0 nud permanent"))
    }

    fn links(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let nodes = self.nodes;
        let all = (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)));
        all.filter(|(from, to)| from != to)
    }

    fn address(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, self.subnet.0, self.subnet.1, last)
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.tag)
    }

    fn namespace(&self, node: usize) -> String {
        format!("{}-n{}", self.tag, node + 1)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Deleting the bridge's namespace also deletes the devices.
        for name in (0..self.nodes).map(|node| self.namespace(node)).chain([self.hub()]) {
            let _ = ip(&format!("netns delete {name}"));
        }
    }
}

fn ip(line: &str) -> Result<(), String> {
    call("ip", line.split(' '))
}

fn mac(node: usize) -> String {
    format!("02:ca:76:a0:00:{:02x}", node + 1)
}

/// Removes the networks of killed harnesses.
fn remove_stale_networks() {
    let names = fs::read_dir("/run/netns").into_iter().flatten().flatten();
    for name in names.filter_map(|entry| entry.file_name().into_string().ok()) {
        let pid = name.strip_prefix("catga").and_then(|rest| rest.split_once('-'));
        let pid = pid.and_then(|(pid, _)| pid.parse::<u32>().ok());
        if pid.is_some_and(|pid| !fs::exists(format!("/proc/{pid}")).unwrap_or(true)) {
            let _ = ip(&format!("netns delete {name}"));
        }
    }
}

#[cfg(test)]
#[allow(clippy::print_stderr, reason = "reports that the test was skipped")]
mod tests {
    use std::io::Read;
    use std::net::{SocketAddr, TcpStream};
    use std::process::{Child, Command, Stdio};
    use std::time::Duration;

    use super::*;

    /// Returns true if `from` can connect to `to`.
    fn reaches(network: &Network, from: usize, to: usize) -> bool {
        let [program, net] = network.launcher(from);
        let script = format!("exec 3<>/dev/tcp/{}/7000 && head -c 2 <&3", network.host(to));
        let timed = ["timeout", "1", "bash", "-c", &script];
        let output = Command::new(program).arg(net).args(timed).stderr(Stdio::null()).output();
        output.is_ok_and(|output| output.stdout == b"hi")
    }

    struct Greeter(Child);

    impl Drop for Greeter {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }

    /// Starts this test program as a server in the network of `node`.
    fn greeter(network: &Network, node: usize) -> Greeter {
        let [program, net] = network.launcher(node);
        let me = std::env::current_exe().expect("this program");
        let mut command = Command::new(program);
        command.arg(net).arg(me).args(["--exact", "network::tests::serve_greetings"]);
        command.env("CATGA_CHAOS_GREETS", "0.0.0.0:7000").stdout(Stdio::null());
        let greeter = Greeter(command.spawn().expect("it starts"));
        let address: SocketAddr = (network.host(node), 7000).into();
        let since = std::time::Instant::now();
        loop {
            let stream = TcpStream::connect_timeout(&address, Duration::from_millis(100));
            let mut said = [0; 2];
            if stream.is_ok_and(|mut stream| stream.read_exact(&mut said).is_ok()) {
                return greeter;
            }
            assert!(since.elapsed() < Duration::from_secs(10), "clients do not reach {address}");
        }
    }

    #[test]
    fn serve_greetings() {
        let Ok(address) = std::env::var("CATGA_CHAOS_GREETS") else { return };
        let listener = std::net::TcpListener::bind(address).expect("it listens");
        for stream in listener.incoming().flatten() {
            let _ = std::io::Write::write_all(&mut &stream, b"hi");
        }
    }

    #[test]
    fn cut_link_loses_packets_until_it_is_healed() {
        let network = match Network::create(2) {
            Ok(network) => network,
            Err(why) => return eprintln!("skipped, cannot create networks: {why}"),
        };
        let _greeters = [greeter(&network, 0), greeter(&network, 1)];
        assert!(reaches(&network, 0, 1) && reaches(&network, 1, 0));
        network.cut(&[(0, 1)]).expect("cut");
        // A connection needs both directions.
        assert!(!reaches(&network, 0, 1) && !reaches(&network, 1, 0));
        network.heal().expect("healed");
        assert!(reaches(&network, 0, 1) && reaches(&network, 1, 0));
        let namespace = format!("/run/netns/{}", network.namespace(0));
        assert!(fs::exists(&namespace).expect("looked"));
        drop(network);
        assert!(!fs::exists(&namespace).expect("looked"));
    }
}
