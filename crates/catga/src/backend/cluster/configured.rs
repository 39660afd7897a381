use catga_core::NodeName;

use super::{Cluster, EnvironmentError};
use crate::DataDir;
use crate::config::SettingValues;

impl Cluster {
    /// Applies `values` to the program's cluster, or to a new cluster on `data`. Updates `name` if it was derived from
    /// the node's position in the member list.
    pub(crate) fn configured(
        former: Option<Self>,
        data: Option<DataDir>,
        values: SettingValues<'_>,
        with_storage: impl Fn(DataDir) -> DataDir,
        name: &mut Option<NodeName>,
    ) -> Result<Self, EnvironmentError> {
        let mut cluster = former.unwrap_or_else(|| Self { data, ..Self::new("catga", [""; 0]) });
        let by_position = cluster.name_by_position().filter(|_| cluster.name.is_none());
        name.take_if(|name| by_position.as_deref() == Some(name.as_str()));
        if values.is_set("cluster.members") {
            cluster.members = values.variables().list("CLUSTER_MEMBERS")?;
        }
        cluster.id = values.text("cluster.id").unwrap_or(cluster.id);
        for (path, time) in [
            ("cluster.election_timeout", &mut cluster.election_timeout),
            ("cluster.heartbeat_interval", &mut cluster.heartbeat_interval),
            ("cluster.founding_wait", &mut cluster.bootstrap_timeout),
        ] {
            *time = values.time(path).unwrap_or(*time);
        }
        let mut cluster = cluster.with_variables(values.variables())?;
        cluster.data = cluster.data.map(&with_storage);
        cluster.default_data = with_storage(cluster.default_data);
        if name.is_none() {
            *name = cluster.name_by_position().map(NodeName::new);
        }
        Ok(cluster)
    }
}
