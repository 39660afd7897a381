//! Reads the options from environment variables.

use catga_host::{Environment, VariableError};

use super::{Login, NatsOptions, urls};

const DEFAULT_URL: &str = "nats://localhost:4222";

impl NatsOptions {
    /// Options from the environment of this process. See [`with_variables`](Self::with_variables).
    ///
    /// # Errors
    /// When a variable is invalid. The error contains no secret.
    pub fn from_env() -> Result<Self, VariableError> {
        Self::from_variables(&Environment::of_process())
    }

    /// As [`from_env`](Self::from_env), with these `variables`.
    ///
    /// # Errors
    /// As for [`from_env`](Self::from_env).
    pub fn from_variables(variables: &Environment) -> Result<Self, VariableError> {
        Self::new(DEFAULT_URL).with_variables(variables)
    }

    /// Overrides the options whose variables are set.
    ///
    /// | variable | option |
    /// |---|---|
    /// | `Nats__Url` | [`new`](Self::new) |
    /// | `Nats__User`, `Nats__Password` | [`user`](Self::user) |
    /// | `Nats__Token` | [`token`](Self::token) |
    /// | `Nats__Credentials` | [`credentials_file`](Self::credentials_file) |
    /// | `Nats__TlsCa` | [`tls_ca`](Self::tls_ca) |
    /// | `Nats__TlsCert`, `Nats__TlsKey` | [`tls_identity`](Self::tls_identity) |
    /// | `Nats__Replicas` | [`replicas`](Self::replicas) |
    /// | `Nats__MaxBytes` | [`max_bytes`](Self::max_bytes) |
    /// | `Nats__Monitor` | [`monitor`](Self::monitor) |
    ///
    /// # Errors
    /// As for [`from_env`](Self::from_env).
    pub fn with_variables(mut self, variables: &Environment) -> Result<Self, VariableError> {
        // The URL may contain a password. Unlike other secrets, it counts as unset if it is blank.
        if variables.is_set("Nats__Url") {
            self.servers = urls::servers(&variables.secret("Nats__Url")?.unwrap_or_default());
        }
        self.login = login(variables)?.or(self.login);
        if variables.contains("Nats__TlsCa") && !variables.is_set("Nats__TlsCa") {
            return Err(error(
                "Nats__TlsCa",
                "it is blank, and NATS might be used without TLS: set it, or remove it",
            ));
        }
        self.tls_ca = variables.path("Nats__TlsCa")?.or(self.tls_ca);
        match (variables.path("Nats__TlsCert")?, variables.path("Nats__TlsKey")?) {
            (Some(certificate), Some(key)) => self.tls_identity = Some((certificate, key)),
            (Some(_), None) => {
                return Err(error("Nats__TlsKey", "set it to the key of Nats__TlsCert"));
            }
            (None, Some(_)) => {
                return Err(error("Nats__TlsCert", "set it to the certificate of Nats__TlsKey"));
            }
            (None, None) => {}
        }
        let replicas = variables.parse("Nats__Replicas", "it must be a number, such as 1 or 3")?;
        self.replicas = replicas.or(self.replicas);
        let max_bytes = variables
            .parse("Nats__MaxBytes", "it must be a number of bytes, such as 10000000000")?;
        self.max_bytes = max_bytes.or(self.max_bytes);
        if let Some(monitors) = variables.text("Nats__Monitor")? {
            self.monitors = urls::monitors(&monitors);
        }
        Ok(self)
    }
}

fn login(variables: &Environment) -> Result<Option<Login>, VariableError> {
    let user = match (variables.text("Nats__User")?, variables.secret("Nats__Password")?) {
        (Some(name), Some(password)) => Some(Login::User { name, password }),
        (Some(_), None) => {
            return Err(error("Nats__Password", "set it to the password of Nats__User"));
        }
        (None, Some(_)) => return Err(error("Nats__User", "set it to the user of Nats__Password")),
        (None, None) => None,
    };
    let token = variables.secret("Nats__Token")?.map(Login::Token);
    let file = variables.path("Nats__Credentials")?.map(Login::File);
    let logins = [("Nats__User", user), ("Nats__Token", token), ("Nats__Credentials", file)];
    let mut logins = logins.into_iter().filter_map(|(name, login)| Some((name, login?)));
    match (logins.next(), logins.next()) {
        (_, Some((name, _))) => {
            Err(error(name, "set only one of Nats__User, Nats__Token and Nats__Credentials"))
        }
        (first, None) => Ok(first.map(|(_, login)| login)),
    }
}

fn error(name: &'static str, expected: &'static str) -> VariableError {
    VariableError { name, value: String::new(), expected }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(variables: &[(&str, &str)]) -> Result<NatsOptions, VariableError> {
        NatsOptions::from_variables(&variables.iter().copied().collect())
    }

    #[test]
    fn variables_override_options() {
        assert_eq!(from(&[("Nats__Url", " ")]).expect("unset").to_string(), DEFAULT_URL);
        let variables =
            [("Nats__Url", "a, b\r\n"), ("Nats__Token", "secret"), ("Nats__Replicas", " 5")];
        let options = NatsOptions::new("c").user("app", "secret").tls_ca("ca.pem");
        let options = options.with_variables(&variables.into_iter().collect()).expect("valid");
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
