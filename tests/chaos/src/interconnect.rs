use anyhow::{Result, anyhow};
use catga_fleet::ServerOptions;

use crate::name_servers::NameServers;
use crate::network::Network;
use crate::proxies::{Link, Proxies};

/// The network between the nodes.
#[derive(Debug)]
pub(crate) enum Interconnect {
    /// Network namespaces, with name servers or the reason why there are none.
    Networks(Network, Result<NameServers, String>),
    /// Proxies, with the reason why there are no network namespaces.
    Proxies(Proxies, String),
}

/// Port of the first node in a network namespace; the other ports follow.
pub(crate) const PORT: u16 = 5001;

/// Secret of the cluster, because nodes in network namespaces do not share a host.
const SECRET: &str = "the secret of the nodes of a chaos run";

impl Interconnect {
    /// Adds the network settings to the options of a node.
    pub(crate) fn configure(&self, number: usize, options: ServerOptions) -> ServerOptions {
        match self {
            Self::Networks(network, names) => {
                let options = options.host(network.host(number)).variable("CLUSTER_SECRET", SECRET);
                let options = options.variable("HTTP_PUBLIC", "true");
                let launcher = network.launcher(number);
                match names {
                    Ok(names) => options
                        .launcher(launcher.into_iter().chain(names.launcher()))
                        .variable("CLUSTER_MEMBERS", network.members(PORT)),
                    Err(_) => options.launcher(launcher),
                }
            }
            Self::Proxies(proxies, _) => {
                let variables = proxies.variables(number).into_iter();
                variables.fold(options, |options, (name, value)| options.variable(name, value))
            }
        }
    }

    /// Cuts links, each from one node to another.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub(crate) fn cut(&self, links: &[(usize, usize)]) -> Result<()> {
        match self {
            Self::Networks(network, _) => network.cut(links).map_err(|why| anyhow!(why)),
            Self::Proxies(proxies, _) => {
                proxies.set(links, Link::Cut);
                Ok(())
            }
        }
    }

    /// Heals all links and name servers.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub(crate) fn heal(&self) -> Result<()> {
        match self {
            Self::Networks(network, names) => {
                names.iter().for_each(NameServers::heal);
                network.heal().map_err(|why| anyhow!(why))
            }
            Self::Proxies(proxies, _) => {
                proxies.heal();
                Ok(())
            }
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Networks(_, Ok(names)) => format!("a network for each node; {names}"),
            Self::Networks(_, Err(why)) => {
                format!("a network for each node, without names ({why})")
            }
            Self::Proxies(_, why) => format!("proxies between the nodes ({why})"),
        }
    }

    /// Returns the proxies, or why there are none.
    pub(crate) fn proxies(&self) -> Result<&Proxies, String> {
        match self {
            Self::Proxies(proxies, _) => Ok(proxies),
            Self::Networks(..) => Err("the nodes have networks of their own: --proxies".to_owned()),
        }
    }

    /// Returns the name servers, or why there are none.
    pub(crate) fn names(&self) -> Result<&NameServers, String> {
        match self {
            Self::Networks(_, names) => names.as_ref().map_err(Clone::clone),
            Self::Proxies(..) => {
                Err("the nodes are behind proxies, which have no names".to_owned())
            }
        }
    }
}
