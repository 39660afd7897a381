use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::TempDir;

use crate::process::Process;
use crate::{Port, http, npm};

/// A private `oidc-provider`, an issuer of OpenID Connect, with the clients `ann` and `bob`. It is stopped on drop.
#[derive(Debug)]
pub struct Issuer {
    _process: Process,
    port: Port,
    _dir: TempDir,
}

impl Issuer {
    /// Starts an issuer with a new key.
    ///
    /// # Errors
    /// When it is not installed or does not start. The error has its log.
    pub fn start() -> Result<Self> {
        let ((node, dir), port) = (npm::node_with_packages()?, Port::reserve()?);
        fs::write(dir.path().join("issuer.mjs"), include_str!("issuer.mjs"))?;
        let (mut command, log) = (Command::new(node), dir.path().join("log"));
        command.arg("issuer.mjs").arg(port.number().to_string());
        let mut process = Process::start(&command, dir.path(), File::create(&log)?, None)?;
        process.wait_until_listening("oidc-provider", &log, port.number())?;
        Ok(Self { _process: process, port, _dir: dir })
    }

    /// Its URL, which is the claim `iss`.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port.number())
    }

    /// Returns an access token of `client`: a JWT for `audience`, or an opaque token without one.
    ///
    /// # Errors
    /// When the issuer refuses.
    pub fn token(&self, client: &str, audience: Option<&str>) -> Result<String> {
        let mut form =
            format!("grant_type=client_credentials&client_id={client}&client_secret=secret");
        form.extend(audience.map(|audience| format!("&resource=urn:{audience}")));
        let answer: Value =
            serde_json::from_str(&http::post_form(self.port.number(), "/token", &form)?)?;
        Ok(answer["access_token"].as_str().context("the answer has no token")?.to_owned())
    }
}
