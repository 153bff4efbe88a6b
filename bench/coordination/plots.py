"""The article's two plots, as SVG that is readable on light and dark pages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path

from bench.coordination.figures import Estimate

WIDTH, HEIGHT = 680, 330
LEFT, RIGHT, TOP, BOTTOM = 46, 190, 14, 44
_STYLE = """text{font:13px system-ui,sans-serif;fill:#57606a}
.grid{stroke:#8b949e;stroke-opacity:.3}.c0{--c:#bf5b04}.c1{--c:#0a7ea4}.c2{--c:#8250df}
.c3{--c:#b3261e}.c4{--c:#2e7d32}
path{fill:none;stroke:var(--c);stroke-width:2}circle,rect{fill:var(--c)}
.bar{stroke:var(--c);stroke-width:1}text.name{fill:var(--c)}
@media(prefers-color-scheme:dark){text{fill:#b1bac4}.c0{--c:#f0883e}.c1{--c:#39c5ee}
.c2{--c:#bc8cff}.c3{--c:#ff7b72}.c4{--c:#56d364}}"""


def _render_svg(title: str, parts: Sequence[str]) -> str:
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" role="img">\n'
        f"<title>{escape(title)}</title>\n<style>{_STYLE}</style>\n"
        + "\n".join(parts)
        + "\n</svg>\n"
    )


def _render_text(x: float, y: float, text: str, anchor: str = "start", kind: str = "") -> str:
    kind = f' class="{kind}"' if kind else ""
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}"{kind}>{escape(text)}</text>'


def _scale_y(right: float, maximum: float) -> float:
    return HEIGHT - BOTTOM - (HEIGHT - TOP - BOTTOM) * right / maximum


def _render_grid(maximum: int, step: int) -> list[str]:
    elements = []
    for count in range(0, maximum + 1, step):
        y = _scale_y(count, maximum)
        elements.append(f'<path class="grid" d="M{LEFT} {y:.1f}H{WIDTH - RIGHT}"/>')
        elements.append(_render_text(LEFT - 8, y + 4, str(count), "end"))
    return elements


def _spread_labels(wanted: Mapping[str, float], least: float) -> dict[str, float]:
    """Move labels apart so that they do not overlap."""
    positions, last = {}, -least
    for name in sorted(wanted, key=lambda label: wanted[label]):
        last = positions[name] = max(wanted[name], last + least)
    over = max(0.0, last - (HEIGHT - BOTTOM + 4))
    return {name: y - over for name, y in positions.items()}


def write_outage_plot(
    path: Path, shares: Sequence[float], lines: Mapping[str, Sequence[Estimate]]
) -> None:
    """Plot correct candidates against the share of the time that devices are offline."""
    maximum = 120
    wide = WIDTH - LEFT - RIGHT
    xs = [LEFT + wide * share / shares[-1] for share in shares]
    parts = _render_grid(maximum, 20)
    ends = _spread_labels(
        {name: _scale_y(values[-1].mean, maximum) + 4 for name, values in lines.items()}, 15
    )
    for number, (name, values) in enumerate(lines.items()):
        points = [(x, _scale_y(value.mean, maximum)) for x, value in zip(xs, values, strict=True)]
        path_data = "L".join(f"{x:.1f} {y:.1f}" for x, y in points)
        dots = "".join(f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3"/>' for x, y in points)
        bars = "".join(
            f'<path class="bar" d="M{x:.1f} {_scale_y(value.low, maximum):.1f}'
            f'V{_scale_y(value.high, maximum):.1f}"/>'
            for x, value in zip(xs, values, strict=True)
        )
        label = _render_text(WIDTH - RIGHT + 10, ends[name], name, kind="name")
        parts.append(f'<g class="c{number}"><path d="M{path_data}"/>{dots}{bars}{label}</g>')
    for x, share in zip(xs, shares, strict=True):
        parts.append(_render_text(x, HEIGHT - BOTTOM + 18, f"{100 * share:.0f} %", "middle"))
    parts.append(_render_text(LEFT, HEIGHT - 6, "share of the run that each device is offline"))
    path.write_text(_render_svg("Correct changes, by time offline", parts), encoding="utf-8")


def write_checks_plot(path: Path, bars: Mapping[str, tuple[Estimate, Estimate]]) -> None:
    """Plot correct and wrong candidates for each way of checking them."""
    maximum, step = 400, 100
    slot = (WIDTH - LEFT - RIGHT) / len(bars)
    parts = _render_grid(maximum, step)
    for number, (name, both) in enumerate(bars.items()):
        x = LEFT + slot * number + 8
        for index, (value, kind) in enumerate(zip(both, ("c1", "c0"), strict=True)):
            y, left = _scale_y(value.mean, maximum), x + index * (slot - 16) / 2
            parts.append(
                f'<rect class="{kind}" x="{left:.1f}" y="{y:.1f}" width="{(slot - 20) / 2:.1f}"'
                f' height="{HEIGHT - BOTTOM - y:.1f}"/>'
            )
            parts.append(_render_text(left + (slot - 20) / 4, y - 4, str(value), "middle"))
        for line, label in enumerate(name.split(", ")):
            parts.append(
                _render_text(x + slot / 2 - 8, HEIGHT - BOTTOM + 16 + 15 * line, label, "middle")
            )
    for kind, name, y in (("c1", "correct", 40), ("c0", "wrong but accepted", 60)):
        parts.append(
            f'<rect class="{kind}" x="{WIDTH - RIGHT + 10}" y="{y - 10}" width="11" height="11"/>'
        )
        parts.append(_render_text(WIDTH - RIGHT + 27, y, name))
    path.write_text(_render_svg("Correct and wrong changes, by checks", parts), encoding="utf-8")
