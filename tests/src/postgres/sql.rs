//! SQL statements that no store would send, for a test PostgreSQL without authentication. A minimal
//! implementation of its protocol: text in, text out.

use std::io::{Error, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// Timeout of a statement.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Protocol version, user and database.
const STARTUP_MESSAGE: &[u8] = b"\0\x03\0\0user\0postgres\0database\0postgres\0\0";

/// Runs statements and returns one text per row, with ` | ` between columns.
pub(super) fn run(port: u16, statements: &str) -> Result<Vec<String>, Error> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(STATEMENT_TIMEOUT))?;
    stream.write_all(&with_length(STARTUP_MESSAGE))?;
    read_rows(&mut stream)?;
    stream.write_all(&[b"Q", &*with_length(format!("{statements}\0").as_bytes())].concat())?;
    read_rows(&mut stream)
}

/// Runs a plain dump of `pg_dump`, statement by statement.
pub(super) fn restore(port: u16, dump: &str) -> Result<(), Error> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(STATEMENT_TIMEOUT))?;
    stream.write_all(&with_length(STARTUP_MESSAGE))?;
    read_rows(&mut stream)?;
    let mut lines = dump.lines();
    let mut statement = String::new();
    while let Some(line) = lines.next() {
        // Comments, and commands for psql itself.
        if statement.is_empty() && (line.is_empty() || line.starts_with("--") || line.starts_with('\\')) {
            continue;
        }
        statement.push_str(line);
        statement.push('\n');
        if !line.ends_with(';') {
            continue;
        }
        stream.write_all(&[b"Q", &*with_length(format!("{statement}\0").as_bytes())].concat())?;
        if line.ends_with("FROM stdin;") {
            let rows: String = lines.by_ref().take_while(|row| *row != "\\.").flat_map(|row| [row, "\n"]).collect();
            stream.write_all(&[b"d", &*with_length(rows.as_bytes()), b"c", &*with_length(b"")].concat())?;
        }
        read_rows(&mut stream)?;
        statement.clear();
    }
    Ok(())
}

/// Prefixes a message with its length, which includes the length field.
fn with_length(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len() + 4).expect("test messages are short");
    [&length.to_be_bytes(), message].concat()
}

/// Returns the rows received until the server is ready for the next query.
fn read_rows(stream: &mut TcpStream) -> Result<Vec<String>, Error> {
    let mut rows = Vec::new();
    let mut failure = None;
    loop {
        let mut head = [0; 5];
        match stream.read_exact(&mut head) {
            Ok(()) => {}
            Err(error) => return Err(failure.unwrap_or(error)),
        }
        let [kind, length @ ..] = head;
        let mut message = vec![0; (u32::from_be_bytes(length) as usize).saturating_sub(4)];
        stream.read_exact(&mut message)?;
        match kind {
            b'D' => rows.push(row(&message)),
            b'E' => failure = Some(Error::other(String::from_utf8_lossy(&message).replace('\0', " "))),
            b'Z' => return failure.map_or(Ok(rows), Err),
            _ => {}
        }
    }
}

/// Parses a row: the number of columns, then each with its length, which is negative for NULL.
fn row(message: &[u8]) -> String {
    let mut columns = Vec::new();
    let mut rest = message.get(2..).unwrap_or_default();
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let length = usize::try_from(i32::from_be_bytes(*length)).ok();
        let (column, after) = after.split_at(length.unwrap_or_default());
        columns.push(length.map_or("NULL".into(), |_| String::from_utf8_lossy(column)));
        rest = after;
    }
    columns.join(" | ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_parsed_into_columns() {
        assert_eq!(row(b"\0\x03\0\0\0\x02ab\xff\xff\xff\xff\0\0\0\0"), "ab | NULL | ");
    }
}
