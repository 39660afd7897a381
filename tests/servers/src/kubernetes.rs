use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::{env, iter};

use anyhow::Result;
use serde_json::json;

use crate::install::output;
use crate::process::Process;
use crate::{OpenSsl, Port, Program};

/// The control plane of Kubernetes, and its client.
pub const KUBERNETES: Program = Program {
    name: "Kubernetes",
    programs: &["kube-apiserver", "kube-controller-manager", "kubectl", "etcd"],
    variable: "KUBERNETES_BIN",
    directories: &[],
    debian: "",
    conda: "kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd",
};

/// One key serves TLS, identifies the administrator, and signs for service accounts.
const CERTIFICATE: &str = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem \
                           -subj /O=system:masters/CN=admin -addext subjectAltName=IP:127.0.0.1";

/// A private API server, with the controllers of StatefulSets and disruption budgets. No container runs, so a test sets
/// the states of the pods. It is stopped on drop.
#[derive(Debug)]
pub struct Kubernetes {
    programs: PathBuf,
    processes: Vec<Process>,
    ports: [Port; 3],
    dir: OpenSsl,
}

impl Kubernetes {
    /// Starts etcd, the API server and the controllers.
    ///
    /// # Errors
    /// When they are not installed or do not start. The error has the log.
    pub fn start() -> Result<Self> {
        let (programs, dir) = (KUBERNETES.directory()?, OpenSsl::run(&[CERTIFICATE])?);
        let ports = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
        let mut this = Self { programs, processes: Vec::new(), ports, dir };
        let [api, store, peers] = this.ports.each_ref().map(Port::number);
        let [store, peers] = [store, peers].map(|port| format!("http://127.0.0.1:{port}"));
        fs::write(this.dir.path("kubeconfig"), kubeconfig(api))?;
        let etcd = format!(
            "--listen-client-urls={store} --advertise-client-urls={store} --listen-peer-urls={peers} \
             --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}"
        );
        this.add("etcd", &etcd, None)?;
        let server = format!(
            "--bind-address=127.0.0.1 --secure-port={api} --etcd-servers={store} \
             --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \
             --tls-cert-file=cert.pem --tls-private-key-file=key.pem --client-ca-file=cert.pem \
             --service-account-issuer=catga --service-account-key-file=key.pem \
             --service-account-signing-key-file=key.pem"
        );
        this.add("kube-apiserver", &server, Some("get --raw /readyz"))?;
        let controllers = "--controllers=disruption,serviceaccount,statefulset \
                           --kubeconfig=kubeconfig --leader-elect=false --secure-port=0";
        this.add("kube-controller-manager", controllers, Some("get serviceaccount default"))?;
        Ok(this)
    }

    /// A command for `program`, in whose environment `kubectl` knows this server and no other.
    ///
    /// # Errors
    /// When the directory of Kubernetes cannot be part of `PATH`.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        let path = env::var_os("PATH").unwrap_or_default();
        let path = iter::once(self.programs.clone()).chain(env::split_paths(&path));
        let (mut command, dir) = (Command::new(program), self.dir.path(""));
        command.env_clear().env("PATH", env::join_paths(path)?).env("HOME", &dir);
        command.env("KUBECONFIG", dir.join("kubeconfig")).current_dir(dir);
        Ok(command)
    }

    /// Returns the output of `kubectl` with the words of `line`.
    ///
    /// # Errors
    /// When it fails.
    pub fn kubectl(&self, line: &str) -> Result<String> {
        output(self.command("kubectl")?.args(line.split(' ')))
    }

    /// Applies a manifest.
    ///
    /// # Errors
    /// When the server refuses it, or warns of it.
    pub fn apply(&self, manifest: &str) -> Result<()> {
        fs::write(self.dir.path("manifest.yaml"), manifest)?;
        self.kubectl("apply --warnings-as-errors --filename manifest.yaml").map(drop)
    }

    /// Starts a program, and waits until `kubectl` succeeds with the words of `probe`.
    fn add(&mut self, program: &str, arguments: &str, probe: Option<&str>) -> Result<()> {
        let mut command = Command::new("env");
        command.arg("-i").arg(self.programs.join(program)).args(arguments.split(' '));
        let log = self.dir.path(&format!("{program}.log"));
        let mut process = Process::start(&command, &self.dir.path(""), File::create(&log)?, None)?;
        if let Some(probe) = probe {
            process.wait_until(program, &log, || self.kubectl(probe).ok())?;
        }
        self.processes.push(process);
        Ok(())
    }
}

fn kubeconfig(port: u16) -> String {
    let server = format!("https://127.0.0.1:{port}");
    json!({
        "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority": "cert.pem"}}],
        "users": [{"name": "admin", "user": {"client-certificate": "cert.pem", "client-key": "key.pem"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    })
    .to_string()
}
