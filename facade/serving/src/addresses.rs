//! The values of `--listen` and `--dashboard`.

use std::net::SocketAddr;
use std::str::FromStr;

/// Parses the value of `--listen`.
pub fn listen_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.trim().parse().map_err(|_| "expected IP:PORT, such as 0.0.0.0:6443")
}

/// The `--dashboard` option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DashboardAddress {
    Off,
    At(SocketAddr),
}

impl FromStr for DashboardAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim() {
            text if text.eq_ignore_ascii_case("off") => Ok(DashboardAddress::Off),
            text => text.parse().map(DashboardAddress::At).map_err(|_| "expected IP:PORT or `off`"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_listen_address_shows_the_form() {
        assert_eq!(listen_address("0.0.0.0:1"), Ok(([0, 0, 0, 0], 1).into()));
        for text in ["6443", "localhost:6443"] {
            assert_eq!(listen_address(text), Err("expected IP:PORT, such as 0.0.0.0:6443"));
        }
    }

    #[test]
    fn dashboard_option_is_an_address_or_off() {
        assert_eq!(" OFF ".parse(), Ok(DashboardAddress::Off));
        assert_eq!("127.0.0.1:80".parse(), Ok(DashboardAddress::At(([127, 0, 0, 1], 80).into())));
        assert!("6480".parse::<DashboardAddress>().is_err() && "".parse::<DashboardAddress>().is_err());
    }
}
