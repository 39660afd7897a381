//! Runs the nodes of shards on this machine.

use std::path::PathBuf;

use crate::Servers;
use crate::launcher::options::is_of_node;
use crate::launcher::runner::{options_of, run_clusters};
use crate::launcher::settings::Settings;
use crate::launcher::{Application, Outcome};

/// Shards on consecutive ports of this machine.
pub(super) struct LocalShards {
    pub(super) names: Vec<String>,
    /// It has a directory for each shard.
    pub(super) parent: PathBuf,
    pub(super) first_port: u16,
    /// The nodes of each shard.
    pub(super) nodes: u16,
}

impl LocalShards {
    /// The URLs of the nodes of each shard.
    pub(super) fn urls(&self, has_https: bool) -> Result<Vec<String>, &'static str> {
        if usize::from(self.first_port) + self.names.len() * usize::from(self.nodes) > 65_535 {
            return Err("the ports of the shards must be below 65535: lower --port");
        }
        let host = if has_https { "https://localhost" } else { "http://127.0.0.1" };
        let urls = |first| (first..first + self.nodes).map(|port| format!("{host}:{port}"));
        let firsts = (0..self.names.len()).map(|number| self.first_port_of(number));
        Ok(firsts.map(|first| urls(first).collect::<Vec<_>>().join(",")).collect())
    }

    pub(super) fn first_port_of(&self, number: usize) -> u16 {
        self.first_port + number as u16 * self.nodes
    }

    /// Fails if the program has run here without shards, which would begin empty journals beside that one.
    pub(super) fn check_parent(&self) -> Result<(), String> {
        let below =
            self.parent.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
        match below.chain([self.parent.clone()]).find(|dir| is_of_node(dir)) {
            Some(dir) => Err(format!(
                "{} has a journal, which new shards would not read: make it the DATA_DIR of its node, or set \
                 DATA_DIR to another directory and move the data as in docs/recipes/grow-to-shards.md",
                dir.display()
            )),
            None => Ok(()),
        }
    }

    /// Runs the shard `own`, or all. The nodes get the `secret` in their environment, which other users cannot read.
    pub(super) async fn run(
        &self,
        application: &Application,
        settings: &Settings,
        own: Option<usize>,
        secret: Option<String>,
    ) -> Outcome {
        self.check_parent()?;
        let mut clusters = Vec::new();
        for number in own.map_or(0..self.names.len(), |own| own..own + 1) {
            let mut all = options_of(self.nodes.into(), &self.parent.join(&self.names[number]))?;
            for node in &mut all {
                node.shard = Some(self.names[number].clone());
                node.variables.extend(own.is_none().then(|| ("SHARDS__OWN", number.to_string())));
                node.variables.extend(secret.clone().map(|secret| ("SHARDS__SECRET", secret)));
            }
            clusters.push(Servers::new(all, self.first_port_of(number)));
        }
        run_clusters(application, settings, &self.parent, clusters).await
    }
}
