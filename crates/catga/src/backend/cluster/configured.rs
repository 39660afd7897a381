use catga_config::Config;
use catga_vocabulary::NodeName;

use super::Cluster;
use crate::DataDir;

impl Cluster {
    /// Applies `config` to the program's cluster, or to a new cluster on `data`. Updates `name` if it was derived from
    /// the node's position in the member list.
    pub(crate) fn configured(
        former: Option<Self>,
        data: Option<DataDir>,
        config: &Config,
        name: &mut Option<NodeName>,
    ) -> crate::Result<Self> {
        let settings = config.framework();
        let section = &config.framework().cluster;
        let new = || Self { data, ..Self::new(section.id.built_in(), [""; 0]) };
        let mut cluster = former.unwrap_or_else(new);
        let by_position = cluster.name_by_position().filter(|_| cluster.name.is_none());
        name.take_if(|name| by_position.as_deref() == Some(name.as_str()));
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
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log has defaults of its own, since it is also used without settings.
    #[test]
    fn the_declared_defaults_are_those_of_the_log() {
        let empty = Config::loader().text("").variables([("", ""); 0]);
        let unset = empty.load().expect("valid");
        let defaults =
            unset.settings().iter().filter_map(|it| Some((&it.path, it.value.as_ref()?)));
        let defaults = defaults
            .filter(|(path, _)| path.starts_with("cluster.") || path.starts_with("storage."));
        let set = defaults.fold(empty, |all, (path, value)| all.set(path, value)).load();
        let cluster =
            |config: &Config| format!("{:?}", Cluster::configured(None, None, config, &mut None));
        assert_eq!(cluster(&set.expect("valid")), cluster(&unset));
    }
}
