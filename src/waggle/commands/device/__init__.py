"""Commands that set up, sync and diagnose this device."""
