//! Lists and watch events in protobuf, from the JSON of their objects.

use super::wire::Writer;
use super::{MAGIC, encode};
use crate::schema::{Gvk, TypeId, schema};

/// The encoder for the objects of one kind.
#[derive(Clone, Copy, Debug)]
pub struct Encoder {
    gvk: Gvk<'static>,
    id: TypeId,
}

impl Encoder {
    /// Returns the encoder of a built-in kind, or of `Status`. Definitions of custom resources have none, because the
    /// field table does not describe their schemas.
    #[must_use]
    pub fn of(gvk: Gvk<'static>) -> Option<Self> {
        let id = schema().of_kind(gvk).filter(|_| gvk.kind != "CustomResourceDefinition")?;
        Some(Encoder { gvk, id })
    }

    /// Returns the start of a list, which [items](Encoder::push_item) of this many bytes complete.
    #[must_use]
    pub fn list_head(self, metadata: &[u8], items_bytes: usize) -> Vec<u8> {
        let mut list = Writer::default();
        schema().named("meta.v1.ListMeta").inspect(|id| encode::message(&mut list, 1, *id, metadata));
        let list = list.finish();
        let mut head = Writer::default();
        self.start_envelope(&mut head, "List");
        head.start_bytes(2, list.len() + items_bytes);
        head.raw(&list);
        head.finish()
    }

    /// Appends an object as an item of a list.
    pub fn push_item(self, out: &mut Vec<u8>, json: &[u8]) {
        Writer::append(out, |out| encode::message(out, 2, self.id, json));
    }

    /// Appends the frame of a watch event of a type, such as `ADDED`.
    pub fn push_event(self, out: &mut Vec<u8>, event: &str, json: &[u8]) {
        let start = out.len();
        out.extend([0; 4]);
        let envelope = |out: &mut Writer| {
            self.start_envelope(out, "");
            encode::message(out, 2, self.id, json);
        };
        Writer::append(out, |out| {
            out.text(1, event);
            out.message(2, |extension| extension.message(1, envelope));
        });
        let length = u32::try_from(out.len() - start - 4).expect("an object has a few megabytes at most");
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }

    fn start_envelope(self, out: &mut Writer, kind_suffix: &str) {
        out.raw(MAGIC);
        out.message(1, |out| {
            out.text(1, &self.gvk.api_version());
            out.text(2, &[self.gvk.kind, kind_suffix].concat());
        });
    }
}
