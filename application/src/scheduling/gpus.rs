//! The GPUs of a node. A share lies on one device, and whole GPUs need idle devices, so free capacity can be
//! fragmented. A pod keeps its device until it leaves the node.

use steersman_domain::ledger::Resources;

/// The resource of whole GPUs.
pub const GPU: &str = "nvidia.com/gpu";
/// The extended resource for a fraction of one GPU, in thousandths.
pub const GPU_MILLI: &str = "steersman.io/gpu-milli";
/// One device in thousandths.
pub(crate) const WHOLE: i64 = 1000;

/// Index of a shared device on its node.
pub(crate) type Device = u16;

/// The GPUs that a pod requests, or a node offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GpuRequest {
    pub(crate) whole: i64,
    pub(crate) milli: i64,
}

impl GpuRequest {
    const NONE: Self = GpuRequest { whole: 0, milli: 0 };

    pub(crate) fn of(request: &Resources) -> Self {
        let amount = |name| request.extended.get(name).map_or(0, |amount| (*amount).clamp(0, 1 << 40));
        GpuRequest { whole: amount(GPU), milli: amount(GPU_MILLI) }
    }

    /// Returns the sum in thousandths.
    pub(crate) fn total(self) -> i64 {
        self.whole * WHOLE + self.milli
    }
}

/// The devices of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gpus {
    pub(crate) capacity: GpuRequest,
    /// The capacity less the requests, for each resource by itself.
    pub(crate) free: GpuRequest,
    /// Devices without a pod. Negative if reservations, or pods that skipped the scheduler, take more than there is.
    unused: i64,
    /// Thousandths in use by device. 0 marks a vacant entry.
    shared: Vec<i64>,
}

impl Gpus {
    pub(crate) const NONE: &Gpus =
        &Gpus { capacity: GpuRequest::NONE, free: GpuRequest::NONE, unused: 0, shared: Vec::new() };

    pub(crate) fn set_capacity(&mut self, capacity: GpuRequest) {
        self.unused += capacity.whole - self.capacity.whole;
        self.free.whole += capacity.whole - self.capacity.whole;
        self.free.milli += capacity.milli - self.capacity.milli;
        self.capacity = capacity;
    }

    /// Returns the number of devices without a pod.
    pub(crate) fn idle(&self) -> i64 {
        self.unused.max(0)
    }

    /// Returns the partly used devices with their free thousandths.
    pub(crate) fn holes(&self) -> impl Iterator<Item = (Device, i64)> {
        (0..Device::MAX)
            .zip(&self.shared)
            .filter(|(_, used)| (1..WHOLE).contains(*used))
            .map(|(at, used)| (at, WHOLE - used))
    }

    /// Returns the devices that can take the share of a request, with their free thousandths. One stands for all
    /// idle ones. There are none while devices are overcommitted, since a reservation may wait for any of them.
    pub(crate) fn choices(&self, request: GpuRequest) -> impl Iterator<Item = (Device, i64)> {
        let idle = (self.unused > request.whole).then(|| (self.vacant(), WHOLE));
        self.holes().chain(idle).filter(move |(_, free)| *free >= request.milli && self.unused >= 0)
    }

    fn vacant(&self) -> Device {
        let at = self.shared.iter().position(|used| *used == 0).unwrap_or(self.shared.len());
        Device::try_from(at).unwrap_or(Device::MAX)
    }

    pub(crate) fn fits(&self, request: GpuRequest) -> bool {
        request.whole <= self.idle() && (request.milli == 0 || self.choices(request).next().is_some())
    }

    /// Adds a request. Its share goes to this device, by default to the fullest one where it fits.
    pub(crate) fn add(&mut self, request: GpuRequest, device: Option<Device>) -> Device {
        let fullest = || self.choices(request).min_by_key(|(_, free)| *free).map(|(at, _)| at);
        let device = device.or_else(fullest).unwrap_or_else(|| self.vacant());
        self.change(request, device, 1);
        device
    }

    pub(crate) fn remove(&mut self, request: GpuRequest, device: Device) {
        self.change(request, device, -1);
    }

    fn change(&mut self, request: GpuRequest, device: Device, sign: i64) {
        self.unused -= sign * request.whole;
        self.free.whole -= sign * request.whole;
        self.free.milli -= sign * request.milli;
        if request.milli > 0 {
            let at = usize::from(device);
            self.shared.resize(self.shared.len().max(at + 1), 0);
            let was_idle = self.shared[at] == 0;
            self.shared[at] += sign * request.milli;
            self.unused += i64::from(self.shared[at] == 0) - i64::from(was_idle);
        }
    }
}
