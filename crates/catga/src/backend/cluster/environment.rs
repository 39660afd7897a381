#[cfg(test)]
mod fuzz;

use std::net::{IpAddr, SocketAddr};

use catga_config::{SETTINGS, Settings};
use catga_host::{Environment, VariableError};

use super::Cluster;
use super::member_address::MemberAddress;
use crate::DataDir;
use crate::backend::peer_tls;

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

/// Returns the value, or adds its error to `faults`.
fn valid<T>(value: Result<Option<T>, impl ToString>, faults: &mut Vec<String>) -> Option<T> {
    value.map_err(|error| faults.push(error.to_string())).ok()?
}

impl Cluster {
    /// Reads the cluster from the environment: `CLUSTER_MEMBERS`, separated by commas or line ends,
    /// `CLUSTER_ID` (`catga`), and all variables of [`with_env`](Self::with_env).
    ///
    /// # Errors
    /// When variables are missing or invalid: all of them are reported.
    pub fn from_env() -> Result<Self, EnvironmentError> {
        Self::from_variables(&Environment::of_process())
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
        let (settings, mut faults) = (SETTINGS.read(variables), Vec::new());
        let members = valid(settings.cluster.members.get(), &mut faults).unwrap_or_default();
        if members.is_empty() && faults.is_empty() {
            let example = "http://node1:5001,http://node2:5001,http://node3:5001";
            faults.push(format!(
                "CLUSTER_MEMBERS is not set: it must list all members, such as {example}"
            ));
        }
        let id = valid(settings.cluster.id.or_built_in().map(Some), &mut faults);
        Self::new(id.unwrap_or_default(), members).apply(&settings, variables, faults)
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
        self.apply(&SETTINGS.read(variables), variables, Vec::new())
    }

    /// Applies the settings of this node. The error has `faults`, and each invalid setting.
    pub(super) fn apply(
        mut self,
        Settings { node, cluster, http, .. }: &Settings,
        variables: &Environment,
        mut faults: Vec<String>,
    ) -> Result<Self, EnvironmentError> {
        self.name = valid(node.name.get(), &mut faults).or(self.name);
        if let Some(dir) = valid(node.data_dir.get(), &mut faults) {
            // Keeps the other options of the program's data directory.
            self.data = Some(self.data.unwrap_or_else(|| DataDir::new("")).at(dir));
        }
        self.address = valid(cluster.address.get(), &mut faults).or(self.address);
        if let Some(secret) = valid(cluster.secret.get(), &mut faults) {
            self = self.secret(secret);
        }
        #[cfg(feature = "tls")]
        if let Some(tls) = valid(peer_tls::apply(self.tls.clone(), cluster), &mut faults) {
            self = self.tls(tls);
        }
        #[cfg(not(feature = "tls"))]
        faults.extend(peer_tls::reject(cluster).err());
        // Checked here, since `Enrolment::with_env` returns no errors.
        valid(variables.path("CLUSTER_TLS_CA_KEY"), &mut faults);
        if let Some(version) = valid(node.engine_version_max.get(), &mut faults) {
            self = self.engine_version_max(version);
        }
        let (port, bind) =
            (valid(http.port.get(), &mut faults), valid(http.bind.get(), &mut faults));
        if port.is_some() || bind.is_some() {
            self.listen = self.listen_address(port, bind).or(self.listen);
            self.has_listen_ip |= bind.is_some();
        }
        if faults.is_empty() { Ok(self) } else { Err(EnvironmentError { faults }) }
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
        Cluster::from_variables(&Environment::from_iter(variables))
            .map_err(|error| error.to_string())
    }

    /// Applies one variable to `cluster`.
    fn with(cluster: &Cluster, name: &str, value: &str) -> Cluster {
        let variables = Environment::from_iter([(name, value)]);
        cluster.clone().with_variables(&variables).expect("valid")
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
