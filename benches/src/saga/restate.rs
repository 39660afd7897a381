//! One Restate server with a service of its JavaScript SDK, from the npm packages of its makers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use harness::connection::Connection;
use harness::folder;
use harness::server::{ExternalServer, program, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::service::{PATH, STEPS};
use crate::edge::requests;
use crate::process_cluster::{directory, free_ports};

pub(super) const VERSION: &str = "1.7.12";
const SDK_VERSION: &str = "1.17.2";

const ADVICE: &str =
    "Restate needs Node.js and npm; install them, or pass --only catga,plain,empty";

/// The processes, which are killed when this is dropped.
pub(super) struct Restate {
    pub(super) ingress: SocketAddr,
    _servers: [ExternalServer; 2],
    _dir: TempDir,
}

impl Restate {
    /// Starts both processes, and waits until a saga has run.
    pub(super) async fn start() -> Result<Self> {
        let (packages, dir) = (install()?, directory()?);
        let [fabric, admin, ingress, service] = free_ports();
        let config = include_str!("restate.toml")
            .replace("FABRIC", &fabric.to_string())
            .replace("ADMIN", &admin.to_string())
            .replace("INGRESS", &ingress.to_string());
        fs::write(dir.path().join("restate.toml"), config)?;
        let mut server = Command::new(executable(&packages));
        // Variables would override the file.
        server.env_clear().current_dir(&dir).args(["--config-file", "restate.toml"]);
        let script = packages.join("restate.mjs");
        fs::write(&script, include_str!("restate.mjs"))?;
        let mut node = Command::new(program("node").context(ADVICE)?);
        node.arg(script).arg(service.to_string());
        node.envs([("NODE_ENV", "production"), ("RESTATE_LOGGING", "WARN")]);
        let servers = [
            ExternalServer::start(&mut server, &dir.path().join("server.log"))?,
            ExternalServer::start(&mut node, &dir.path().join("service.log"))?,
        ];
        let deployment = json!({ "uri": format!("http://{}", loopback(service)) });
        let register = async || post(admin, "/deployments", &deployment).await;
        wait_until(&servers, "Restate knows the service", register).await?;
        let invoke = async || post(ingress, PATH, &json!({})).await;
        let steps = wait_until(&servers, "Restate runs a saga", invoke).await?;
        ensure!(steps == STEPS.len(), "Restate has run {steps} steps instead of {}", STEPS.len());
        Ok(Self { ingress: loopback(ingress), _servers: servers, _dir: dir })
    }
}

/// Installs the packages beside the results if they are missing, and returns their directory.
pub(super) fn install() -> Result<PathBuf> {
    let dir = folder()?.join(format!("restate-{VERSION}-{SDK_VERSION}"));
    // npm writes this file last.
    if !dir.join("package-lock.json").exists() {
        fs::create_dir_all(&dir)?;
        // An install script of the server's package would report the installation.
        let output = Command::new(program("npm").context(ADVICE)?)
            .args(["install", "--ignore-scripts", "--no-audit", "--no-update-notifier", "--prefix"])
            .arg(&dir)
            .arg(format!("@restatedev/restate-server@{VERSION}"))
            .arg(format!("@restatedev/restate-sdk@{SDK_VERSION}"))
            .output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "npm cannot install Restate in {dir:?}:\n{errors}");
    }
    Ok(dir)
}

/// Returns the server itself: a kill of the package's launcher would leave it running.
fn executable(packages: &Path) -> PathBuf {
    let arch = if env::consts::ARCH == "aarch64" { "arm64" } else { "x64" };
    packages
        .join(format!("node_modules/@restatedev/restate-server-linux-{arch}/bin/restate-server"))
}

fn loopback(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

async fn post(port: u16, path: &str, body: &Value) -> Result<Value> {
    let mut connection = Connection::open(loopback(port)).await?;
    let request = requests::post(path, body, None);
    // Restate does not answer while it retries a failing service.
    let answer = tokio::time::timeout(Duration::from_secs(10), connection.call(&request)).await??;
    Ok(serde_json::from_slice(answer.body)?)
}
