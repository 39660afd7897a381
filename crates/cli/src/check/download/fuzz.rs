use std::path::{Component, Path};

use catga_fuzz::Choices;

use super::{Frame, Frames};

#[test]
fn frames_read_back_and_name_only_files_within_their_directory() {
    catga_fuzz::target!(2_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let names = ["1.backup", "pieces/a-1.tail", "../a", "/a", "a/../b", "a//b", "a\\b"];
        let name = *choices.one_of(&names);
        let contents = choices.bytes(16);
        let length = (contents.len() as u32).to_be_bytes();
        let mut sent = [&[name.len() as u8][..], &length, name.as_bytes(), contents].concat();
        let is_changed = choices.flip();
        if is_changed {
            choices.change(&mut sent);
        }

        let mut frames = Frames::default();
        let mut read = Vec::new();
        for chunk in sent.chunks(1 + choices.below(8)) {
            frames.push(chunk);
            while let Ok(Some(frame)) = frames.pop() {
                read.push(frame);
            }
        }
        for frame in &read {
            if let Frame::File { name, .. } = frame {
                let mut parts = Path::new(name).components();
                assert!(parts.all(|part| matches!(part, Component::Normal(_))), "{name}");
            }
        }
        if !is_changed && names[..2].contains(&name) {
            assert_eq!(read, [Frame::File { name: name.to_owned(), contents: contents.to_vec() }]);
        }
    });
}
