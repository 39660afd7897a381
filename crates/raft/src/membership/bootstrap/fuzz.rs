use std::path::Path;

use catga_fuzz::{Choices, allocated, write_checksums};
use catga_host::{Files, Open};
use catga_virtual_host::disk::SimDisk;
use tokio::runtime::Builder;

use super::messages::{Introduction, adopt, adopted, read_adopt, read_adopted};
use super::{FirstMember, InitialMembership};
use crate::StoreId;
use bytes::Bytes;
use catga_vocabulary::NodeName;

const ITERATIONS: usize = 3_000;
const BYTES: usize = 1024;
const PATH: &str = "/charter";

/// How much of a file is read at once.
const READ_BYTES: usize = 80 << 10;

/// Allocated bytes per byte of input: each field of a member may be empty.
const ALLOCATION_FACTOR: usize = 120;

fn any_membership(choices: &mut Choices<'_>) -> InitialMembership {
    let member = |choices: &mut Choices<'_>| {
        let member = FirstMember {
            id: choices.number(),
            store: StoreId(choices.number().into()),
            address: choices.text(20),
            version: u32::from(choices.byte()),
        };
        (NodeName::new(choices.text(9)), member)
    };
    let members = (0..=choices.below(4)).map(|_| member(choices)).collect();
    InitialMembership { cluster: choices.text(9), incarnation: choices.number(), members }
}

fn disk(bytes: &[u8]) -> SimDisk {
    let disk = SimDisk::new(1);
    let file = disk.open(Path::new(PATH), Open::Create).expect("a file");
    file.write_at(bytes, 0).expect("written");
    disk
}

#[test]
fn corrupted_initial_membership_is_never_read_as_another() {
    let runtime =
        Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let fixes_checksums = choices.flip();
        let initial = any_membership(&mut choices);
        let written = SimDisk::new(1);
        let write = |initial: &InitialMembership, to: &SimDisk| {
            runtime.block_on(initial.write(to, Path::new(PATH))).expect("written");
        };
        write(&initial, &written);
        let mut bytes = written.contents(PATH).expect("the file exists");
        let good = bytes.clone();
        choices.change(&mut bytes);
        if fixes_checksums {
            write_checksums(&mut bytes);
        }
        let corrupted = disk(&bytes);
        let (read, took) = allocated(|| InitialMembership::read(&corrupted, Path::new(PATH)));
        assert!(
            took.largest <= ALLOCATION_FACTOR * bytes.len() + READ_BYTES,
            "{took:?} of {} bytes",
            bytes.len()
        );
        match read {
            Ok(Some(read)) if fixes_checksums => {
                let written = SimDisk::new(1);
                write(&read, &written);
                assert_eq!(
                    InitialMembership::read(&written, Path::new(PATH)).expect("whole"),
                    Some(read)
                );
            }
            Ok(read) => assert_eq!(read, Some(initial)),
            Err(error) => {
                assert_ne!(bytes, good, "{error}");
                assert!(error.to_string().contains(PATH), "{error}");
            }
        }
    });
}

fn try_message(message: &Bytes) {
    let (introduction, took) = allocated(|| Introduction::read(message.clone()));
    assert!(
        took.largest <= ALLOCATION_FACTOR * message.len() + 512,
        "{took:?} of {} bytes",
        message.len()
    );
    if let Ok(introduction) = introduction {
        assert_eq!(Introduction::read(introduction.encode()), Ok(introduction));
    }
    let (initial, took) = allocated(|| read_adopt(message.clone()));
    assert!(
        took.largest <= ALLOCATION_FACTOR * message.len() + 512,
        "{took:?} of {} bytes",
        message.len()
    );
    if let Ok(initial) = initial {
        assert!(!initial.members.is_empty());
        assert_eq!(read_adopt(adopt(&initial)), Ok(initial));
    }
    let _ = read_adopted(message.clone());
}

#[test]
fn bootstrap_messages_round_trip_or_error() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let how = choices.byte() % 4;
        let mut bytes = match how {
            0 => {
                let initial = choices.flip().then(|| any_membership(&mut choices));
                let members = (0..choices.below(5)).map(|_| choices.text(20)).collect();
                let version = u32::from(choices.byte());
                let introduction = Introduction { members, initial, version };
                assert_eq!(Introduction::read(introduction.encode()), Ok(introduction.clone()));
                introduction.encode()
            }
            1 => adopt(&any_membership(&mut choices)),
            2 => adopted(),
            _ => Bytes::copy_from_slice(&[17 + choices.byte() % 3, 1]),
        }
        .to_vec();
        choices.change(&mut bytes);
        if how == 3 {
            bytes.extend_from_slice(choices.rest());
        }
        try_message(&bytes.into());
    });
}
