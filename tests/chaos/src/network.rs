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
