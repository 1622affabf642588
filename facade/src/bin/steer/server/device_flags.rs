//! The setting by which a node offers devices to containers.

use clap::Args;
use steersman::DeviceSetting;

/// The flag.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeviceFlags {
    /// Devices that containers can request, as a comma-separated list of `RESOURCE[:COUNT]=SOURCE`, such as
    /// `example.com/stick=/dev/ttyUSB0,nvidia.com/gpu=cdi`
    #[arg(long, value_name = "DEVICES", value_delimiter = ',')]
    pub(crate) devices: Vec<DeviceSetting>,
}
