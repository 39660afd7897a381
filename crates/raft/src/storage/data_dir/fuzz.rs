use std::path::Path;

use catga_fuzz::{Choices, allocated, write_checksums};
use catga_host::{Files, Open};
use catga_virtual_host::disk::SimDisk;
use catga_vocabulary::NodeName;
use tokio::runtime::Builder;

use super::Identity;
use crate::StoreId;

const PATH: &str = "/identity";

/// How much of a file is read at once.
const READ_BYTES: usize = 80 << 10;

#[test]
fn corrupted_identity_is_never_read_as_another() {
    let runtime =
        Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    catga_fuzz::target!(3_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let fixes_checksums = choices.flip();
        let identity = Identity {
            name: NodeName::new(choices.text(20)),
            id: choices.number(),
            store: StoreId(choices.number().into()),
            incarnation: choices.number(),
            has_log: choices.flip(),
        };
        let write = |identity: &Identity| {
            let disk = SimDisk::new(1);
            runtime.block_on(identity.write(&disk, Path::new(PATH))).expect("written");
            disk
        };
        let good = write(&identity).contents(PATH).expect("the file exists");
        let mut bytes = good.clone();
        choices.change(&mut bytes);
        if fixes_checksums {
            write_checksums(&mut bytes);
        }
        let disk = SimDisk::new(1);
        let file = disk.open(Path::new(PATH), Open::Create).expect("a file");
        file.write_at(&bytes, 0).expect("written");
        let (read, took) = allocated(|| Identity::read(&disk, Path::new(PATH)));
        assert!(took.largest <= 4 * bytes.len() + READ_BYTES, "{took:?} of {} bytes", bytes.len());
        match read {
            Ok(Some(read)) if fixes_checksums => {
                let again = Identity::read(&write(&read), Path::new(PATH));
                assert_eq!(again.expect("whole"), Some(read));
            }
            Ok(read) => assert_eq!(read, Some(identity)),
            Err(error) => {
                assert_ne!(bytes, good, "{error}");
                assert!(error.to_string().contains(PATH), "{error}");
            }
        }
    });
}
