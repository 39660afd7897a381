//! Applies the configuration of the node, which overrides the options that the program has set.

use catga_host::Environment;
use catga_runtime::{Backups, Node};

use super::Server;
use crate::server::from_env;
use crate::server::settings::setting_origins::with_origins;
use crate::{Routes, ServeError};

/// The files with the certificate, the key and the CAs of clients.
const TLS: [&str; 3] =
    ["CATGA__HTTP__TLS_CERT", "CATGA__HTTP__TLS_KEY", "CATGA__HTTP__TLS_CLIENT_CA"];
const TLS_PATHS: [&str; 3] = ["http.tls_cert", "http.tls_key", "http.tls_client_ca"];

/// The variables of the node's configuration, or else those of the process.
pub(super) fn variables(node: &Node) -> Environment {
    node.configured_variables().cloned().unwrap_or_else(Environment::of_process)
}

impl Server {
    pub(super) fn configured(mut self) -> Result<Self, ServeError> {
        let Some(variables) = self.node.configured_variables() else { return Ok(self) };
        if let Some(address) = &mut self.address {
            address.set_port(variables.port()?.unwrap_or(address.port()));
            if variables.is_set("BIND") {
                address.set_ip(from_env::address(variables)?.ip());
            }
        }
        let time = |name| variables.duration(name, "it must be a time, such as 30s");
        let limits = &mut self.limits;
        limits.header_wait = time("CATGA__HTTP__HEADER_WAIT")?.or(limits.header_wait);
        limits.body_wait = time("CATGA__HTTP__BODY_WAIT")?.unwrap_or(limits.body_wait);
        limits.answer_wait = time("CATGA__HTTP__ANSWER_WAIT")?.unwrap_or(limits.answer_wait);
        limits.idle_timeout = from_env::idle_timeout(variables)?.or(limits.idle_timeout);
        let connections = variables.parse("CATGA__HTTP__CONNECTIONS_MAX", "it must be a number")?;
        limits.connections_max = connections.or(limits.connections_max);
        self.grace = from_env::drain_wait(variables)?.or(self.grace);
        self.origins.take_if(|_| variables.contains("CORS_ORIGINS"));
        self.proxies.take_if(|_| variables.contains("TRUSTED_PROXIES"));
        self.admin = from_env::admin_token(variables)?.or(self.admin);
        self.backups = match self.backups {
            Some(backups) => Some(overridden(backups, variables)?),
            None => from_env::backups(variables)?,
        };
        #[cfg(feature = "https")]
        {
            self.tls = https(self.tls, variables)?;
        }
        #[cfg(not(feature = "https"))]
        check_tls(variables)?;
        self.routes = self.routes.configured(&self.node).map_err(ServeError::Settings)?;
        Ok(self)
    }
}

fn overridden(mut backups: Backups, variables: &Environment) -> Result<Backups, ServeError> {
    if let Some(dir) = variables.path("BACKUP_DIR")? {
        backups = backups.with_dir(dir);
    }
    if let Some(keep) = variables.parse("BACKUP_KEEP", "it must be a number")? {
        backups = backups.keep(keep);
    }
    Ok(backups)
}

impl Routes {
    /// The errors that a server finds without its node: in the paths and the names of these routes, and in the files
    /// for HTTPS that the `variables` of a configuration name.
    #[doc(hidden)]
    pub fn start_faults(&self, variables: &Environment) -> Vec<String> {
        let mut faults = self.faults_without_node();
        faults.extend(check_tls(variables).err().map(|error| error.to_string()));
        faults
    }
}

#[cfg(feature = "https")]
fn https(
    of_program: Option<crate::Https>,
    variables: &Environment,
) -> Result<Option<crate::Https>, ServeError> {
    let files = [variables.path(TLS[0])?, variables.path(TLS[1])?, variables.path(TLS[2])?];
    crate::Https::configured(of_program, files).map_err(|why| invalid_tls(&why, variables))
}

#[cfg(feature = "https")]
fn check_tls(variables: &Environment) -> Result<(), ServeError> {
    https(None, variables)?.map_or(Ok(()), |https| https.check().map_err(ServeError::Https))
}

#[cfg(not(feature = "https"))]
fn check_tls(variables: &Environment) -> Result<(), ServeError> {
    if TLS.iter().any(|name| variables.is_set(name)) {
        let why = "this program was built without the feature `https` of `catga`";
        return Err(invalid_tls(why, variables));
    }
    Ok(())
}

fn invalid_tls(why: &str, variables: &Environment) -> ServeError {
    ServeError::Https(with_origins(why, variables, &TLS_PATHS))
}
