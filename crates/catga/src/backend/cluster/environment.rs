#[cfg(test)]
mod fuzz;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use catga_host::{Environment, VariableError};

use super::Cluster;
use super::member_address::MemberAddress;
use crate::DataDir;

/// The variables that name the TLS files.
const TLS_FILES: [&str; 3] = ["CLUSTER_TLS_CA", "CLUSTER_TLS_CERT", "CLUSTER_TLS_KEY"];

/// Reports all environment variables that are invalid or missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .faults.join("; "))]
pub struct EnvironmentError {
    /// The error of each variable.
    pub faults: Vec<String>,
}

impl From<VariableError> for EnvironmentError {
    fn from(error: VariableError) -> Self {
        Self { faults: vec![error.to_string()] }
    }
}

/// Reads variables and collects their errors.
struct VariableReader<'a> {
    variables: &'a Environment,
    faults: Vec<String>,
}

impl VariableReader<'_> {
    fn of(variables: &Environment) -> VariableReader<'_> {
        VariableReader { variables, faults: Vec::new() }
    }

    /// Returns the value that `read` finds, or None after an error.
    fn read<T>(
        &mut self,
        read: impl FnOnce(&Environment) -> Result<Option<T>, VariableError>,
    ) -> Option<T> {
        read(self.variables).unwrap_or_else(|error| {
            self.faults.push(error.to_string());
            None
        })
    }

    fn finish(self, cluster: Cluster) -> Result<Cluster, EnvironmentError> {
        let Self { faults, .. } = self;
        if faults.is_empty() { Ok(cluster) } else { Err(EnvironmentError { faults }) }
    }
}

impl Cluster {
    /// Reads the cluster from the environment: `CLUSTER_MEMBERS`, separated by commas or line ends,
    /// `CLUSTER_ID` (`catga`), and all variables of [`with_env`](Self::with_env).
    ///
    /// # Errors
    /// When variables are missing or invalid: all of them are reported.
    pub fn from_env() -> Result<Self, EnvironmentError> {
        Self::read(&Environment::of_process())
    }

    /// Overrides the options of this node with environment variables: `NODE_ID`, `PORT`, `BIND`, `DATA_DIR`,
    /// `CLUSTER_ADDRESS`, `CLUSTER_SECRET`, `ENGINE_VERSION_MAX`, and the files `CLUSTER_TLS_CA`,
    /// `CLUSTER_TLS_CERT` and `CLUSTER_TLS_KEY`, of which either all or none must be set.
    ///
    /// # Errors
    /// When variables are invalid: all of them are reported.
    pub fn with_env(self) -> Result<Self, EnvironmentError> {
        self.with_variables(&Environment::of_process())
    }

    /// As [`from_env`](Self::from_env), with these `variables`.
    ///
    /// # Errors
    /// As for [`from_env`](Self::from_env).
    pub fn from_variables(variables: &Environment) -> Result<Self, EnvironmentError> {
        Self::read(variables)
    }

    /// As [`with_env`](Self::with_env), with these `variables`.
    ///
    /// ```
    /// let variables = catga::Environment::from_iter([("NODE_ID", "node1")]);
    /// let cluster = catga::Cluster::new("orders", ["http://localhost:5001"]).with_variables(&variables)?;
    /// # Ok::<(), catga::EnvironmentError>(())
    /// ```
    ///
    /// # Errors
    /// As for [`with_env`](Self::with_env).
    pub fn with_variables(self, variables: &Environment) -> Result<Self, EnvironmentError> {
        let mut reader = VariableReader::of(variables);
        let this = self.with_node_variables(&mut reader);
        reader.finish(this)
    }

    fn read(variables: &Environment) -> Result<Self, EnvironmentError> {
        let mut reader = VariableReader::of(variables);
        let members = reader.read(|from| from.list("CLUSTER_MEMBERS").map(Some));
        if members.as_ref().is_some_and(Vec::is_empty) {
            reader.faults.push(
                "CLUSTER_MEMBERS is not set: it must list all members, such as \
                 http://node1:5001,http://node2:5001,http://node3:5001"
                    .to_owned(),
            );
        }
        let id = reader.read(|from| from.text("CLUSTER_ID"));
        let this = Self::new(id.as_deref().unwrap_or("catga"), members.unwrap_or_default());
        let this = this.with_node_variables(&mut reader);
        reader.finish(this)
    }

    fn with_node_variables(mut self, reader: &mut VariableReader<'_>) -> Self {
        if let Some(name) = reader.read(|from| from.text("NODE_ID")) {
            self = self.name(name);
        }
        if let Some(dir) = reader.read(|from| from.path("DATA_DIR")) {
            // Keeps the other options of the program's data directory.
            self.data = Some(match self.data.take() {
                Some(data) => data.at(dir),
                None => DataDir::new(dir),
            });
        }
        if let Some(address) = reader.read(|from| from.text("CLUSTER_ADDRESS")) {
            self = self.address(address);
        }
        if let Some(secret) = reader.read(|from| from.shared_secret("CLUSTER_SECRET")) {
            self = self.secret(secret);
        }
        self = self.with_tls(reader);
        let version = |from: &Environment| from.parse("ENGINE_VERSION_MAX", "it must be a number");
        if let Some(version) = reader.read(version) {
            self = self.engine_version_max(version);
        }
        let port = reader.read(Environment::port);
        let bind = reader.read(Environment::bind);
        if port.is_some() || bind.is_some() {
            self.listen = self.listen_address(port, bind).or(self.listen);
            self.has_listen_ip |= bind.is_some();
        }
        self
    }

    /// Reads the variables for TLS, and reports missing ones if only some are set.
    fn with_tls(self, reader: &mut VariableReader<'_>) -> Self {
        let faults = reader.faults.len();
        let read = TLS_FILES.map(|name| reader.read(|from| from.path(name)));
        // Checked here, since `Enrolment::with_env` returns no errors.
        reader.read(|from| from.path("CLUSTER_TLS_CA_KEY"));
        if reader.faults.len() > faults {
            return self;
        }
        let missing = TLS_FILES.iter().zip(&read).filter(|(_, file)| file.is_none());
        let missing: Vec<_> = missing.map(|(name, _)| *name).collect();
        match read {
            [None, None, None] => {
                let blank = TLS_FILES.iter().filter(|name| reader.variables.contains(name));
                let fault = |name| {
                    format!(
                        "{name} is blank, and peers might connect without TLS: set it, or remove it"
                    )
                };
                reader.faults.extend(blank.map(fault));
                self
            }
            [Some(ca), Some(certificate), Some(key)] => {
                self.with_tls_files([ca, certificate, key], &mut reader.faults)
            }
            _ => {
                let are = if missing.len() == 1 { "is" } else { "are" };
                let missing = missing.join(" and ");
                let why = format!("TLS between peers needs three files: {missing} {are} not set");
                reader.faults.push(why);
                self
            }
        }
    }

    #[cfg(feature = "tls")]
    fn with_tls_files(self, [ca, certificate, key]: [PathBuf; 3], _: &mut Vec<String>) -> Self {
        // Keeps the other options of the program's TLS.
        let tls = match self.tls.clone() {
            Some(tls) => tls.at(ca, certificate, key),
            None => catga_cluster::Tls::from_files(ca, certificate, key),
        };
        self.tls(tls)
    }

    #[cfg(not(feature = "tls"))]
    fn with_tls_files(self, _: [PathBuf; 3], faults: &mut Vec<String>) -> Self {
        let [ca, ..] = TLS_FILES;
        faults.push(format!(
            "{ca} is set, but this program was built without TLS: enable the feature `tls` of catga"
        ));
        self
    }

    /// Returns the address to listen on. A missing `port` or `bind` is derived from the node's member address. Returns
    /// None if the port is still unknown.
    fn listen_address(&self, port: Option<u16>, bind: Option<IpAddr>) -> Option<SocketAddr> {
        let port = port.or(self.listen.map(|at| at.port()));
        let bind = bind.or(self.listen.map(|at| at.ip()));
        let members: Vec<_> =
            self.members.iter().filter_map(|member| MemberAddress::parse(member).ok()).collect();
        let with_port = port.map(|port| {
            let ip = bind.unwrap_or([127, 0, 0, 1].into());
            Self { listen: Some(SocketAddr::new(ip, port)), ..self.clone() }
        });
        let own = with_port.as_ref().unwrap_or(self).own_address(&members, &mut Vec::new());
        let port = port.or(own.as_ref().map(MemberAddress::port))?;
        let ip = match (bind, own) {
            (Some(ip), _) => ip,
            (None, Some(own)) => Self { listen: None, ..self.clone() }.listening(&own).address.ip(),
            (None, None) => [127, 0, 0, 1].into(),
        };
        Some(SocketAddr::new(ip, port))
    }
}

#[cfg(test)]
mod tests {
    use catga_runtime::Backend;

    use super::*;

    const MEMBERS: &str = "http://node1:5001,http://node2:5001, http://node3:5001";

    fn read<const N: usize>(variables: [(&str, &str); N]) -> Result<Cluster, String> {
        Cluster::read(&Environment::from_iter(variables)).map_err(|error| error.to_string())
    }

    /// Applies one variable to `cluster`.
    fn with(cluster: &Cluster, name: &str, value: &str) -> Cluster {
        let variables = Environment::from_iter([(name, value)]);
        cluster.clone().with_node_variables(&mut VariableReader::of(&variables))
    }

    #[test]
    fn a_node_finds_its_address_by_its_name_or_its_port() {
        let own = |cluster: &Cluster| {
            let mut faults = Vec::new();
            let members = cluster.members(&mut faults);
            let own = cluster.own_address(&members, &mut faults);
            assert!(own.is_none() || faults.is_empty(), "{faults:?}");
            own.map(|own| (own.to_string(), cluster.listening(&own).address.to_string()))
        };
        let of = |own: &str, at: &str| Some((own.to_owned(), at.to_owned()));
        let named = read([("CLUSTER_MEMBERS", MEMBERS), ("NODE_ID", "node2")]).expect("read");
        assert_eq!(own(&named), of("node2:5001", "0.0.0.0:5001"));
        let unnamed = read([("CLUSTER_MEMBERS", MEMBERS), ("NODE_ID", "other")]).expect("read");
        assert_eq!(own(&unnamed), None);
        let local = "http://localhost:5001,http://localhost:5002";
        let local = Cluster::new("c", local.split(',')).name("node2");
        let by_port = local.clone().listen(([127, 0, 0, 1], 5002).into());
        assert_eq!(own(&by_port), of("localhost:5002", "127.0.0.1:5002"));
        assert_eq!(own(&local), None, "its port is not known");
        let bound = read([
            ("CLUSTER_MEMBERS", "http://localhost:5001,http://localhost:5002"),
            ("PORT", "5002"),
        ]);
        assert_eq!(own(&bound.expect("read")), of("localhost:5002", "127.0.0.1:5002"));
        let everywhere =
            read([("CLUSTER_MEMBERS", MEMBERS), ("NODE_ID", "node3"), ("BIND", "10.0.0.3")]);
        assert_eq!(own(&everywhere.expect("read")), of("node3:5001", "10.0.0.3:5001"));
    }

    #[test]
    fn members_are_parsed_in_all_notations() {
        let members = |text: &str| {
            let cluster = read([("CLUSTER_MEMBERS", text)]).expect("read");
            let mut faults = Vec::new();
            let members = cluster.members(&mut faults);
            assert_eq!(faults, [], "{text:?}");
            members.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        for text in [
            "http://node1:5001,http://node2:5001",
            "http://node1:5001/,http://node2:5001/,",
            "http://node1:5001,\r\n  http://node2:5001\r\n",
            "HTTP://Node1:5001 , NODE2:5001",
        ] {
            assert_eq!(members(text), ["node1:5001", "node2:5001"], "{text:?}");
        }
    }

    #[test]
    fn port_and_bind_override_only_their_part_of_the_listen_address() {
        let program = Cluster::new("c", MEMBERS.split(',')).name("node2");
        let program = program.listen(([127, 0, 0, 1], 5002).into());
        let listens =
            |name, value| with(&program, name, value).listen.map(|address| address.to_string());
        assert_eq!(listens("PORT", "7001").as_deref(), Some("127.0.0.1:7001"));
        assert_eq!(listens("BIND", "0.0.0.0").as_deref(), Some("0.0.0.0:5002"));
    }

    #[test]
    fn data_dir_overrides_only_the_path() {
        let program = DataDir::new("data/node1").checkpoint_bytes(77);
        let cluster = Cluster::new("c", ["http://node1:5001"]).data_dir(program);
        let moved = with(&cluster, "DATA_DIR", "elsewhere");
        assert_eq!(moved.data, Some(DataDir::new("elsewhere").checkpoint_bytes(77)));
    }

    #[test]
    fn all_invalid_variables_are_reported_at_once() {
        let wrong = [
            ("PORT", "http"),
            ("BIND", "here"),
            ("ENGINE_VERSION_MAX", "new"),
            ("CLUSTER_SECRET", " "),
            ("CLUSTER_TLS_KEY", "'key.pem'"),
            ("CLUSTER_TLS_CA_KEY", "\"ca.key\""),
        ];
        let error = read(wrong).expect_err("all are invalid");
        for wrong in wrong.into_iter().map(|(name, _)| name).chain(["CLUSTER_MEMBERS"]) {
            assert!(error.contains(wrong), "{error}");
        }
    }

    #[test]
    fn missing_variables_are_named() {
        for members in ["", " , "] {
            let error = read([("CLUSTER_MEMBERS", members)]).expect_err("no members");
            assert!(error.starts_with("CLUSTER_MEMBERS is not set: it must list "), "{error}");
        }
        let one = read([
            ("CLUSTER_MEMBERS", MEMBERS),
            ("CLUSTER_TLS_CA", "ca"),
            ("CLUSTER_TLS_KEY", "key"),
        ]);
        let error = one.expect_err("a file is missing");
        assert!(error.ends_with(": CLUSTER_TLS_CERT is not set"), "{error}");
        let two = read([("CLUSTER_MEMBERS", MEMBERS), ("CLUSTER_TLS_CA", "ca")]);
        let error = two.expect_err("two files are missing");
        assert!(error.ends_with(": CLUSTER_TLS_CERT and CLUSTER_TLS_KEY are not set"), "{error}");
    }

    #[test]
    fn errors_of_options_name_the_environment_variable() {
        let faults_of = |cluster: Cluster| {
            let mut faults = Vec::new();
            Backend::check(&cluster, &mut faults);
            faults.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let local = || Cluster::new("c", ["http://localhost:5001"]);
        assert_eq!(faults_of(local()), [""; 0]);
        for (cluster, starts, variable) in [
            (Cluster::new("c", [""; 0]), "`members` is not set: ", "CLUSTER_MEMBERS"),
            (Cluster::new("c", ["here"]), "option `members` cannot be here: ", "CLUSTER_MEMBERS"),
            (Cluster::new("c", ["http://node1:5001"]), "`secret` is not set: ", "CLUSTER_SECRET"),
            (
                local().secret("short"),
                "option `secret` cannot be shorter than the minimum length: ",
                "CLUSTER_SECRET",
            ),
            (local().address("x"), "option `address` cannot be x: ", "CLUSTER_ADDRESS"),
            (
                local().engine_version_max(0),
                "option `engine_version_max` cannot be 0: ",
                "ENGINE_VERSION_MAX",
            ),
        ] {
            let faults = faults_of(cluster);
            assert!(faults[0].starts_with(starts), "{faults:?}");
            assert!(faults[0].contains(&format!("({variable}")), "{faults:?}");
        }
    }
}
