//! Runs the program of `catga new`, and sends it the requests of its README.

use std::{fs, path::Path, process::Command, thread, time::Duration};

use anyhow::{Result, bail, ensure};
use catga_servers::Port;

use crate::step::read;

/// Lets each request wait until the node listens and has its sample order.
const PATIENT_CURL: &str = "curl() { command curl --silent --fail --noproxy '*' --max-time 60 \
    --retry 60 --retry-delay 1 --retry-all-errors \"$@\"; }";

/// The sample order is paid, and the README's own is placed.
const SALES: &str = r#"{"orders":2,"cents":2900}"#;

/// Only the README's own order waits for its payment.
const UNPAID: &str =
    r#"{"items":[{"number":2,"item":"cup","cents":900,"status":"unpaid"}],"next":null}"#;

pub(super) fn take_order(binary: &Path, dir: &Path) -> Result<()> {
    let reserved = Port::reserve()?;
    let port = reserved.number().to_string();
    let mut shop = Command::new(binary);
    // A variable such as `DATA_DIR` would configure the node.
    shop.env_clear().env("HOME", dir).current_dir(dir).args(["--nodes", "1", "--port", &port]);
    let mut shop = shop.spawn()?;
    let done = order(dir, &port);
    shop.kill()?;
    shop.wait()?;
    done
}

fn order(dir: &Path, port: &str) -> Result<()> {
    let readme = fs::read_to_string(dir.join("README.md"))?;
    let requests: String = readme
        .split("```")
        .filter_map(|block| block.strip_prefix("sh\n"))
        .filter(|code| code.starts_with("curl"))
        .collect();
    // `port` comes last, since it may contain one of these numbers.
    send(&requests.replace("5002", "5001").replace("5003", "5001").replace("5001", port))?;
    let mut sales = String::new();
    // The saga may still be on its way to the order.
    for _ in 0..60 {
        sales = send(&format!("curl localhost:{port}/sales"))?;
        if sales == SALES {
            println!("The shop has taken the order: {sales}");
            let unpaid = send(&format!("curl 'localhost:{port}/orders?status=unpaid'"))?;
            ensure!(unpaid == UNPAID, "the unpaid orders are {unpaid}, not {UNPAID}");
            return Ok(());
        }
        thread::sleep(Duration::from_secs(1));
    }
    bail!("the sales are {sales}, not {SALES}")
}

fn send(requests: &str) -> Result<String> {
    read(Command::new("sh").arg("-ec").arg(format!("{PATIENT_CURL}\n{requests}")))
}
