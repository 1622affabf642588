//! Lists in protobuf. Their length comes first, so a long list is encoded twice instead of being held in memory.

use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use std::sync::Arc;
use steersman_domain::Stored;
use steersman_kubernetes::protobuf::Encoder;

/// Items up to this many bytes are kept from the first pass. That covers a page of an informer.
const MAX_KEPT_BYTES: usize = 4 << 20;
/// Items that are encoded without a pause for other tasks.
const CHUNK_ITEMS: usize = 64;

/// Returns the body of a list. `json` gives the text of an item.
pub(crate) fn list(
    encoder: Encoder,
    metadata: String,
    items: Vec<Arc<Stored>>,
    json: impl Fn(&Stored) -> Bytes + Send + Sync + 'static,
) -> Body {
    let chunks = items.len().div_ceil(CHUNK_ITEMS);
    let encode = move |chunk: usize| {
        let mut out = Vec::new();
        let items = items.iter().skip(chunk * CHUNK_ITEMS).take(CHUNK_ITEMS);
        items.for_each(|stored| encoder.push_item(&mut out, &json(stored)));
        out
    };
    let parts = async move {
        let mut kept = Vec::new();
        let mut length = 0;
        for chunk in (0..chunks).map(&encode) {
            length += chunk.len();
            kept.extend(Some(chunk).filter(|_| length <= MAX_KEPT_BYTES));
            tokio::task::yield_now().await;
        }
        let rest = (kept.len()..chunks).map(encode);
        stream::iter([encoder.list_head(metadata.as_bytes(), length)].into_iter().chain(kept).chain(rest))
    };
    Body::stream(stream::once(parts).flatten().map(|part| Ok(part.into())))
}
