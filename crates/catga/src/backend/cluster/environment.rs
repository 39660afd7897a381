//! Applies the settings of a member. They come from a `Config`, or from the variables of the process.

#[cfg(test)]
mod fuzz;

use std::net::{IpAddr, SocketAddr};

#[cfg(feature = "config")]
use catga_config::Config;
use catga_config::{SETTINGS, Settings};
use catga_host::Environment;
#[cfg(feature = "config")]
use catga_vocabulary::NodeName;

use super::Cluster;
use super::member_address::MemberAddress;
use crate::backend::peer_tls;
use crate::{DataDir, Error, Result};

impl Cluster {
    /// Reads the cluster from the environment: `CLUSTER_MEMBERS`, separated by commas or line ends,
    /// `CLUSTER_ID` (`catga`), and all variables of [`with_env`](Self::with_env).
    ///
    /// # Errors
    /// When a variable is missing or invalid.
    pub fn from_env() -> Result<Self> {
        Self::from_settings(&SETTINGS.read(&Environment::of_process()))
    }

    /// Overrides the options of this node with environment variables: `NODE_ID`, `PORT`, `BIND`, `DATA_DIR`,
    /// `CLUSTER_ADDRESS`, `CLUSTER_SECRET`, `ENGINE_VERSION_MAX`, and the files `CLUSTER_TLS_CA`,
    /// `CLUSTER_TLS_CERT` and `CLUSTER_TLS_KEY`, of which either all or none must be set.
    ///
    /// # Errors
    /// When a variable is invalid.
    pub fn with_env(self) -> Result<Self> {
        self.with_settings(&SETTINGS.read(&Environment::of_process()))
    }

    /// The cluster that `settings` describe, for `catga doctor`.
    #[doc(hidden)]
    pub fn from_settings(settings: &Settings) -> Result<Self> {
        let cluster = &settings.cluster;
        let members = cluster.members.get()?.unwrap_or_default();
        if members.is_empty() {
            let expected = "it must list all members, such as \
                            http://node1:5001,http://node2:5001,http://node3:5001";
            return Err(cluster.members.error(expected).into());
        }
        Self::new(cluster.id.or_built_in()?, members).with_settings(settings)
    }

    /// Overrides the options of this node with `settings`, for the launcher.
    #[doc(hidden)]
    pub fn with_settings(mut self, settings: &Settings) -> Result<Self> {
        let Settings { node, cluster, http, .. } = settings;
        node.name.assign(&mut self.name)?;
        if let Some(dir) = node.data_dir.get()? {
            // Keeps the other options of the program's data directory.
            self.data = Some(self.data.unwrap_or_else(|| DataDir::new("")).at(dir));
        }
        cluster.address.assign(&mut self.address)?;
        if let Some(secret) = cluster.secret.get()? {
            self = self.secret(secret);
        }
        #[cfg(feature = "tls")]
        {
            self.tls = peer_tls::apply(self.tls, cluster).map_err(Error::from_text)?;
        }
        #[cfg(not(feature = "tls"))]
        peer_tls::reject(cluster).map_err(Error::from_text)?;
        node.engine_version_max.assign(&mut self.engine_version_max)?;
        let port = http.port.get()?;
        let bind = http.bind.get()?;
        if port.is_some() || bind.is_some() {
            self.listen = self.listen_address(port, bind).or(self.listen);
            self.has_listen_ip |= bind.is_some();
        }
        Ok(self)
    }

    /// Applies `config` to the program's cluster, or to a new cluster on `data`. Updates `name` if it was derived from
    /// the node's position in the member list.
    #[cfg(feature = "config")]
    pub(crate) fn configured(
        of_program: Option<Self>,
        data: Option<DataDir>,
        config: &Config,
        name: &mut Option<NodeName>,
    ) -> Result<Self> {
        let settings = config.framework();
        let section = &settings.cluster;
        let new = || Self { data, ..Self::new(section.id.built_in(), [""; 0]) };
        let mut cluster = of_program.unwrap_or_else(new);
        if cluster.name.is_none() {
            let by_position = cluster.name_by_position();
            name.take_if(|name| by_position.as_deref() == Some(name.as_str()));
        }
        if section.members.is_set() {
            section.members.assign(&mut cluster.members)?;
        }
        section.id.assign(&mut cluster.id)?;
        section.election_timeout.assign(&mut cluster.election_timeout)?;
        section.heartbeat_interval.assign(&mut cluster.heartbeat_interval)?;
        section.keepalive_timeout.assign(&mut cluster.keepalive_timeout)?;
        section.founding_wait.assign(&mut cluster.bootstrap_timeout)?;
        let mut cluster = cluster.with_settings(settings)?;
        cluster.data = cluster.data.map(|data| data.apply(settings)).transpose()?;
        cluster.default_data = cluster.default_data.apply(settings)?;
        if name.is_none() {
            *name = cluster.name_by_position().map(NodeName::new);
        }
        Ok(cluster)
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
        Cluster::from_settings(&SETTINGS.read(&Environment::from_iter(variables)))
            .map_err(|error| error.to_string())
    }

    /// Applies one variable to `cluster`.
    fn with(cluster: &Cluster, name: &str, value: &str) -> Cluster {
        let variables = Environment::from_iter([(name, value)]);
        cluster.clone().with_settings(&SETTINGS.read(&variables)).expect("valid")
    }

    /// The log has defaults of its own, since it is also used without settings.
    #[cfg(feature = "config")]
    #[test]
    fn the_declared_defaults_are_those_of_the_log() {
        let empty = Config::loader().text("").variables([("", ""); 0]);
        let unset = empty.load().expect("valid");
        let defaults =
            unset.settings().iter().filter_map(|entry| Some((&entry.path, entry.value.as_ref()?)));
        let defaults = defaults
            .filter(|(path, _)| path.starts_with("cluster.") || path.starts_with("storage."));
        let set = defaults.fold(empty, |all, (path, value)| all.set(path, value)).load();
        let cluster =
            |config: &Config| format!("{:?}", Cluster::configured(None, None, config, &mut None));
        assert_eq!(cluster(&set.expect("valid")), cluster(&unset));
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
    fn an_invalid_variable_is_named() {
        for (name, value) in [
            ("PORT", "http"),
            ("BIND", "here"),
            ("ENGINE_VERSION_MAX", "new"),
            ("CLUSTER_SECRET", " "),
            ("CLUSTER_TLS_KEY", "'key.pem'"),
        ] {
            let error = read([("CLUSTER_MEMBERS", MEMBERS), (name, value)]).expect_err(name);
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn missing_variables_are_named() {
        for members in ["", " , "] {
            let error = read([("CLUSTER_MEMBERS", members)]).expect_err("no members");
            assert!(error.contains("CLUSTER_MEMBERS: it must list all members"), "{error}");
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
            let forms = [format!("({variable}"), format!("set {variable}=")];
            assert!(forms.iter().any(|form| faults[0].contains(form)), "{faults:?}");
        }
    }
}
