//! Applies the settings of `nats`.

use catga_config::{NatsSettings, SETTINGS, Setting};
use catga_host::{Environment, VariableError};

use super::{Login, NatsOptions, urls};

impl NatsOptions {
    /// Reads the section `nats` from the variables of this process, such as `Nats__Url`, `Nats__User` and
    /// `Nats__TlsCa`.
    ///
    /// # Errors
    /// When a variable is invalid. The error contains no secret.
    pub fn from_env() -> Result<Self, VariableError> {
        Self::from_settings(&SETTINGS.nats.read(&Environment::of_process()))
    }

    /// The options in the section `nats` of a `Config`.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub fn from_settings(nats: &NatsSettings) -> Result<Self, VariableError> {
        Self::new(nats.url.built_in()).apply(nats)
    }

    /// Overrides the options whose settings have a value.
    ///
    /// # Errors
    /// When a setting is invalid, or lacks the setting that belongs to it.
    pub fn apply(mut self, nats: &NatsSettings) -> Result<Self, VariableError> {
        if let Some(urls) = nats.url.get()? {
            self.servers = urls::servers(&urls);
        }
        self.login = login(nats)?.or(self.login);
        nats.tls_ca.assign(&mut self.tls_ca)?;
        // Two blank variables mean no identity.
        if nats.tls_cert.is_set() || nats.tls_key.is_set() {
            let missing = "set both Nats__TlsCert and Nats__TlsKey";
            let file = |file: &Setting<_>| file.get()?.ok_or_else(|| file.error(missing));
            self.tls_identity = Some((file(&nats.tls_cert)?, file(&nats.tls_key)?));
        }
        nats.replicas.assign(&mut self.replicas)?;
        nats.max_bytes.assign(&mut self.max_bytes)?;
        Ok(match nats.monitor.get()?.filter(|urls| !urls.is_empty()) {
            Some(urls) => self.monitor(urls.join(",")),
            None => self,
        })
    }
}

fn login(nats: &NatsSettings) -> Result<Option<Login>, VariableError> {
    let user = match (nats.user.get()?, nats.password.get()?) {
        (Some(name), Some(password)) => Some(Login::User { name, password }),
        (Some(_), None) => return Err(nats.password.error("set it to the password of Nats__User")),
        (None, Some(_)) => return Err(nats.user.error("set it to the user of Nats__Password")),
        (None, None) => None,
    };
    let only_one = "set only one of Nats__User, Nats__Token and Nats__Credentials";
    match (user, nats.token.get()?.map(Login::Token), nats.credentials.get()?.map(Login::File)) {
        (login, None, None) | (None, login, None) | (None, None, login) => Ok(login),
        (_, _, None) => Err(nats.token.error(only_one)),
        _ => Err(nats.credentials.error(only_one)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(variables: &[(&str, &str)]) -> Result<NatsOptions, VariableError> {
        NatsOptions::from_settings(&SETTINGS.nats.read(&variables.iter().copied().collect()))
    }

    #[test]
    fn variables_override_options() {
        assert_eq!(
            from(&[("Nats__Url", " ")]).expect("unset").to_string(),
            "nats://localhost:4222"
        );
        let variables =
            [("Nats__Url", "a, b\r\n"), ("Nats__Token", "secret"), ("Nats__Replicas", " 5")];
        let options = NatsOptions::new("c").user("app", "secret").tls_ca("ca.pem");
        let options =
            options.apply(&SETTINGS.nats.read(&variables.into_iter().collect())).expect("valid");
        assert_eq!(format!("{options:?}"), "NatsOptions(nats://a:4222,nats://b:4222)");
        assert!(options.login() == Some(&Login::Token("secret".into())));
        assert_eq!((options.replicas, options.tls_ca), (Some(5), Some("ca.pem".into())));
    }

    #[test]
    fn an_error_names_the_variable_and_no_secret() {
        for (variables, name) in [
            (&[("Nats__Url", "'nats://app:secret@a'")][..], "Nats__Url"),
            (&[("Nats__Password", "secret")], "Nats__User"),
            (&[("Nats__User", "app")], "Nats__Password"),
            (&[("Nats__Token", "secret"), ("Nats__Credentials", "app.creds")], "Nats__Credentials"),
            (&[("Nats__TlsCert", "node.pem")], "Nats__TlsKey"),
            (&[("Nats__Replicas", "three")], "Nats__Replicas"),
            (&[("Nats__MaxBytes", "-1")], "Nats__MaxBytes"),
        ] {
            let error = from(variables).expect_err("it is invalid");
            assert!(error.name == name && !error.to_string().contains("secret"), "{error}");
        }
    }
}
