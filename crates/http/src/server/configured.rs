//! Applies the configuration of the node, which overrides the options that the program has set.

use catga_config::{HttpSettings, Settings, with_origins};
use catga_runtime::StartFault;

use super::Server;
use crate::auth::rates;
use crate::server::from_env;
use crate::{AdminTokenError, ServeError};

impl Server {
    pub(super) fn apply(mut self, settings: &Settings) -> Result<Self, ServeError> {
        let http = &settings.http;
        if let Some(address) = &mut self.address {
            address.set_port(http.port.get()?.unwrap_or(address.port()));
            if http.bind.is_set() {
                address.set_ip(from_env::address(http)?.ip());
            }
        }
        http.header_wait.assign(&mut self.limits.header_wait)?;
        http.body_wait.assign(&mut self.limits.body_wait)?;
        http.answer_wait.assign(&mut self.limits.answer_wait)?;
        http.connections_max.assign(&mut self.limits.connections_max)?;
        http.multiplexed_max.assign(&mut self.limits.multiplexed_max)?;
        http.grace.assign(&mut self.grace)?;
        http.dashboard.assign(&mut self.dashboard)?;
        self.limits.idle_timeout = from_env::idle_timeout(http)?.or(self.limits.idle_timeout);
        // A server without these options takes them from the settings when it runs.
        self.origins.take_if(|_| http.cors_origins.origin().is_some());
        self.proxies.take_if(|_| http.trusted_proxies.origin().is_some());
        self.admin = from_env::admin_token(http)?.or(self.admin);
        self.backups = from_env::backups(self.backups, &settings.backup)?;
        #[cfg(feature = "https")]
        {
            self.tls = https(self.tls, http)?;
        }
        #[cfg(not(feature = "https"))]
        check_tls(http)?;
        self.routes = self.routes.configured(&self.node).map_err(ServeError::Settings)?;
        Ok(self)
    }
}

/// The errors in the settings of a server that do not depend on its routes.
#[doc(hidden)]
pub fn setting_faults(http: &HttpSettings) -> Vec<StartFault> {
    let read = [
        (&*http.admin_token, from_env::admin_token(http).err()),
        (&*http.cors_origins, from_env::cors_origins(http).err()),
        (&*http.trusted_proxies, from_env::trusted_proxies(http).err()),
        (&*http.idle_timeout, from_env::idle_timeout(http).err()),
    ];
    let invalid = read.into_iter().filter_map(|(setting, error)| {
        let (value, why) = match error? {
            ServeError::Environment { value, expected, .. } if !value.is_empty() => {
                (format!("`{value}`"), expected.to_owned())
            }
            ServeError::AdminToken(error @ AdminTokenError::TooShort(_)) => {
                ("shorter than the minimum length".to_owned(), error.to_string())
            }
            error => ("this value".to_owned(), error.to_string()),
        };
        let value = with_origins(value, &[setting]);
        Some(StartFault::BadOption { option: setting.path(), value, why })
    });
    invalid.chain(rates::contradictions(http)).collect()
}

#[cfg(feature = "https")]
fn https(
    of_program: Option<crate::Https>,
    http: &HttpSettings,
) -> Result<Option<crate::Https>, ServeError> {
    let files = [http.tls_cert.get()?, http.tls_key.get()?, http.tls_client_ca.get()?];
    crate::Https::configured(of_program, files).map_err(|why| invalid_tls(&why, http))
}

#[cfg(feature = "https")]
pub(super) fn check_tls(http: &HttpSettings) -> Result<(), ServeError> {
    https(None, http)?.map_or(Ok(()), |https| https.check().map_err(ServeError::Https))
}

#[cfg(not(feature = "https"))]
pub(super) fn check_tls(http: &HttpSettings) -> Result<(), ServeError> {
    if http.tls_cert.is_set() || http.tls_key.is_set() || http.tls_client_ca.is_set() {
        let why = "this program was built without the feature `https` of `catga`";
        return Err(invalid_tls(why, http));
    }
    Ok(())
}

fn invalid_tls(why: &str, http: &HttpSettings) -> ServeError {
    ServeError::Https(with_origins(why, &[&http.tls_cert, &http.tls_key, &http.tls_client_ca]))
}
