//! The networks whose links can be cut.

use std::fs;
use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use catga_servers::{IPROUTE, require_root};

use crate::network::Network;

/// With this variable, the test is a child of itself, and serves greetings at the address in it.
const GREETS: &str = "CATGA_CHAOS_GREETS";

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
    command
        .arg(net)
        .arg(me)
        .args(["--exact", "networks::cut_link_loses_packets_until_it_is_healed"]);
    command.env(GREETS, "0.0.0.0:7000").stdout(Stdio::null());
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

fn serve_greetings(address: &str) {
    let listener = std::net::TcpListener::bind(address).expect("it listens");
    for stream in listener.incoming().flatten() {
        let _ = std::io::Write::write_all(&mut &stream, b"hi");
    }
}

#[test]
fn cut_link_loses_packets_until_it_is_healed() {
    if let Ok(address) = std::env::var(GREETS) {
        return serve_greetings(&address);
    }
    require_root().expect("root");
    IPROUTE.directory().expect("ip");
    let network = Network::create(2).expect("networks");
    let _greeters = [greeter(&network, 0), greeter(&network, 1)];
    assert!(reaches(&network, 0, 1) && reaches(&network, 1, 0));
    network.cut(&[(0, 1)]).expect("cut");
    // A connection needs both directions.
    assert!(!reaches(&network, 0, 1) && !reaches(&network, 1, 0));
    network.heal().expect("healed");
    assert!(reaches(&network, 0, 1) && reaches(&network, 1, 0));
    let [_, option] = network.launcher(0);
    let namespace = option.strip_prefix("--net=").expect("the path of the namespace");
    assert!(fs::exists(namespace).expect("looked"));
    drop(network);
    assert!(!fs::exists(namespace).expect("looked"));
}
