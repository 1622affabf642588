//! Seeded property tests and limits of the SPDY decoder.

use super::decode::*;
use super::*;
use flate2::{Compress, Compression, FlushCompress};
use steersman_domain::ports::Entropy as _;
use steersman_domain::testing::SeededEntropy;

/// The encoder of a client.
struct Client(Compress);

impl Client {
    fn new() -> Self {
        let mut deflater = Compress::new(Compression::best(), true);
        assert_eq!(deflater.set_dictionary(&dictionary::bytes()).expect("accepted"), dictionary::ID);
        Client(deflater)
    }

    fn compress(&mut self, block: &[u8]) -> Vec<u8> {
        let mut compressed = Vec::with_capacity(block.len() + 64);
        self.0.compress_vec(block, &mut compressed, FlushCompress::Sync).expect("compresses");
        compressed
    }

    fn block(&mut self, headers: &[(String, String)]) -> Vec<u8> {
        let length = |n: usize| u32::try_from(n).expect("small").to_be_bytes();
        let texts = headers.iter().flat_map(|(name, value)| [name, value]);
        let texts = texts.flat_map(|text| length(text.len()).into_iter().chain(text.bytes()));
        self.compress(&length(headers.len()).into_iter().chain(texts).collect::<Vec<u8>>())
    }

    fn open(&mut self, stream: u32, flags: u8, headers: &[(String, String)]) -> Bytes {
        frame(CONTROL | SYN_STREAM, flags, &[&stream.to_be_bytes(), &[0; 6], &self.block(headers)])
    }
}

fn below(random: &SeededEntropy, bound: usize) -> usize {
    usize::try_from(random.random() % bound as u64).expect("small")
}

/// Returns the bytes of a valid session, and its frames with one byte of data each.
fn session(random: &SeededEntropy) -> (Vec<u8>, Vec<Frame>) {
    let mut client = Client::new();
    let mut bytes = Vec::new();
    let mut frames = Vec::new();
    let mut stream = 1;
    for _ in 0..below(random, 30) {
        let flags = if below(random, 4) == 0 { FIN } else { 0 };
        let headers = vec![("streamtype".to_owned(), "accept-encoding".repeat(below(random, 9))); below(random, 4)];
        let kind = below(random, 6);
        bytes.extend(match kind {
            0 => {
                stream += 2;
                frames.push(Frame::Open(stream, Headers(headers.clone())));
                client.open(stream, flags, &headers)
            }
            1 => {
                let data: Vec<u8> = (0..below(random, 200)).map(|_| random.random().to_be_bytes()[0]).collect();
                frames.extend(data.iter().map(|byte| Frame::Data(stream, vec![*byte].into())));
                frame(stream, flags, &[&data])
            }
            2 => frame(CONTROL | HEADERS, flags, &[&stream.to_be_bytes(), &client.block(&headers)]),
            3 => {
                frames.push(Frame::Reset(stream));
                frame(CONTROL | RST_STREAM, 0, &[&stream.to_be_bytes(), &[0, 0, 0, 5]])
            }
            4 => {
                frames.push(Frame::Ping(stream));
                frame(CONTROL | PING, 0, &[&stream.to_be_bytes()])
            }
            _ => frame(CONTROL | 9, flags, &[&[7; 8]]),
        });
        frames.extend((kind < 3 && flags == FIN).then_some(Frame::End(stream)));
    }
    (bytes, frames)
}

/// Decodes bytes in pieces of random sizes.
fn decode(mut bytes: &[u8], random: &SeededEntropy) -> Result<Vec<Frame>, DecodeError> {
    let mut decoder = Decoder::new();
    let mut frames = Vec::new();
    while !bytes.is_empty() {
        decoder.push(bytes.split_off(..=below(random, bytes.len().min(300))).expect("within the bytes"));
        while let Some(frame) = decoder.next()? {
            match frame {
                Frame::Data(stream, data) => {
                    frames.extend((0..data.len()).map(|at| Frame::Data(stream, data.slice(at..=at))))
                }
                other => frames.push(other),
            }
        }
    }
    Ok(frames)
}

#[test]
fn sessions_are_decoded_at_any_split() {
    for seed in 0..100 {
        let random = SeededEntropy::new(seed);
        let (bytes, frames) = session(&random);
        assert_eq!(decode(&bytes, &random), Ok(frames), "seed {seed}");
    }
}

#[test]
fn fuzz_spdy() {
    let random = SeededEntropy::new(1);
    steersman_domain::testing::fuzz(&[(); 20].map(|()| session(&random).0), |bytes| {
        assert_eq!(decode(bytes, &random), decode(bytes, &random), "whatever the split");
    });
}

#[test]
fn frames_beyond_the_limits_are_errors() {
    let large = [("a".to_owned(), "b".repeat(50 * MAX_HEADER_BLOCK_BYTES))];
    let endless = Client::new().compress(&[0xff; 4]);
    let mut client = Client::new();
    let repeated = [client.open(3, 0, &[]), client.open(3, 0, &[])].concat();
    for (bytes, error) in [
        (Client::new().open(1, 0, &large), DecodeError::HeadersTooLarge),
        (frame(CONTROL | PING, 0, &[&[0; MAX_CONTROL_BYTES + 1]]).slice(..8), DecodeError::FrameTooLarge),
        (frame(CONTROL | SYN_STREAM, 0, &[&[0, 0, 0, 1], &[0; 6], &endless]), DecodeError::Malformed),
        (frame(CONTROL | RST_STREAM, 0, &[&[0]]), DecodeError::Malformed),
        (frame(0x8002_0006, 0, &[&[0; 4]]), DecodeError::Version),
        (Client::new().open(2, 0, &[]), DecodeError::StreamId),
        (repeated.into(), DecodeError::StreamId),
    ] {
        assert_eq!(decode(&bytes, &SeededEntropy::new(1)), Err(error));
    }
}
