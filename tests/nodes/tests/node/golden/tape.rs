//! The store of a node whose journal is on servers, as the file `tape.hex` beside its data directory.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catga::Servers;
use catga::status::NodeName;
use catga_host::{Host, TokioHost};
use catga_tape::Store;
use catga_tape::simulated::Server;

/// In hexadecimal, one a line: the incarnation, the pointer, and the records.
const FILE: &str = "tape.hex";

pub(crate) struct Tape(Server);

fn host() -> Arc<dyn Host> {
    Arc::new(TokioHost::current())
}

impl Tape {
    pub(crate) fn new() -> Self {
        Self(Server::new(host(), 1))
    }

    /// The store in `dir`, if it has one.
    pub(crate) async fn read(dir: &Path) -> Option<Self> {
        let (text, tape) = (fs::read_to_string(dir.join(FILE)).ok()?, Self::new());
        let (store, mut lines) = (tape.store(), text.lines());
        let incarnation = u64::from_str_radix(lines.next()?, 16).expect("an incarnation");
        let mut lines = lines.map(|line| {
            let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).expect("hexadecimal digits");
            (0..line.len()).step_by(2).map(byte).collect::<Bytes>()
        });
        store.swap_pointer(0, lines.next()?).await.expect("set");
        store.create(incarnation).await.expect("created");
        tape.0.edit(|records| records.extend(lines));
        Some(tape)
    }

    pub(crate) async fn write(&self, dir: &Path, incarnation: u64) {
        let pointer = self.store().pointer().await.expect("read").expect("a pointer").value;
        let mut text = format!("{incarnation:016x}\n");
        for line in [pointer].into_iter().chain(self.0.edit(|records| records.clone())) {
            text += &format!("{line:x}\n");
        }
        fs::write(dir.join(FILE), text).expect("written");
    }

    /// The connection of a new process of the node `name`, after the end of the former one.
    pub(crate) fn servers(&self, name: &str) -> Servers {
        self.0.disconnect(&NodeName::new(name));
        let (store, courier) = self.0.connect(&host(), NodeName::new(name));
        Servers::connected(store, courier)
    }

    fn store(&self) -> Arc<dyn Store> {
        self.0.connect(&host(), NodeName::new("operator")).0
    }
}
