"""Read what the page has drawn in a browser, and find the texts that cannot be read."""

import itertools
import math

# JavaScript that keeps the discs and texts of each canvas's latest drawing.
KEEP_DRAWINGS = """
const pen = CanvasRenderingContext2D.prototype;
const spy = (name, note) => {
  const real = pen[name];
  pen[name] = function (...rest) {
    note.call(this, (this.canvas.drawn ??= []), ...rest);
    return real.apply(this, rest);
  };
};
spy("clearRect", (drawn) => (drawn.length = 0));
spy("beginPath", function () { this.disc = null; });
spy("arc", function (_, x, y, radius) { this.disc = { x, y, radius }; });
spy("fill", function (drawn, path) {
  if (this.disc && !path) drawn.push({ ...this.disc, fill: this.fillStyle });
});
spy("fillText", function (drawn, text, x, y, most = Infinity) {
  const size = Number(this.font.match(/([\\d.]+)px/)[1]);
  if (text) drawn.push({ text, x, y, width: Math.min(most, this.measureText(text).width), size });
});
"""
READ_GRAPH = """() => {
  const { drawn, clientWidth: width, clientHeight: height } = document.querySelector("#graph canvas");
  return { width, height, discs: drawn.filter((x) => x.radius), texts: drawn.filter((x) => x.text) };
}"""
READ_TIME_VIEW = """() => {
  const svg = document.querySelector(".spacetime svg");
  const texts = [...svg.querySelectorAll("text")].filter(({ textContent }) => textContent).map((text) => {
    const { x, y, width, height } = text.getBBox();
    const size = parseFloat(getComputedStyle(text).fontSize);
    return { text: text.textContent, x: x + width / 2, y: y + height / 2, width, size };
  });
  return { width: svg.clientWidth, height: svg.clientHeight, discs: [], texts };
}"""
# JavaScript that lists the texts outside the drawings whose contrast, by WCAG's formula, is below 4.5 to 1.
LIST_PALE_TEXTS = """() => {
  const pen = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const luminanceOf = (layers) => {
    for (const colour of layers) { pen.fillStyle = colour; pen.fillRect(0, 0, 1, 1); }
    const parts = [...pen.getImageData(0, 0, 1, 1).data].map((part) => part / 255);
    const [red, green, blue] = parts.map((x) => (x < 0.04045 ? x / 12.92 : ((x + 0.055) / 1.055) ** 2.4));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  const stylesOf = (node) => (node ? [...stylesOf(node.parentElement), getComputedStyle(node)] : []);
  const hasText = (node) => [...node.childNodes].some((child) => child.nodeType === 3 && child.data.trim());
  const nodes = [...document.querySelectorAll("body :not(svg *, option, :disabled)")];
  return nodes.filter((node) => node.checkVisibility() && hasText(node)).filter((node) => {
    const styles = stylesOf(node);
    const paper = styles.map(({ backgroundColor }) => backgroundColor);
    const opacity = styles.reduce((product, style) => product * style.opacity, 100);
    const ink = `color-mix(in srgb, ${styles.at(-1).color} ${opacity}%, transparent)`;
    const [dark, light] = [luminanceOf(paper), luminanceOf([...paper, ink])].sort((a, b) => a - b);
    return (light + 0.05) / (dark + 0.05) < 4.5;
  }).map((node) => node.outerHTML);
}"""
LETTER_HEIGHT = 0.75  # of the font's size
LEAST_FONT = 8  # pixels


def read_graph(page):
    return page.evaluate(READ_GRAPH)


def list_illegible_texts(drawing):
    """Return the texts of a drawing that are tiny, leave it, or lie on another text or on a node's middle."""
    texts, discs = drawing["texts"], drawing["discs"]
    faults = [("tiny", text["text"]) for text in texts if text["size"] < LEAST_FONT]
    for text in texts:
        across, down = text["width"] / 2, LETTER_HEIGHT * text["size"] / 2
        if min(text["x"], drawing["width"] - text["x"]) < across - 1:
            faults.append(("cut at the side", text["text"]))
        if min(text["y"], drawing["height"] - text["y"]) < down - 1:
            faults.append(("cut above or below", text["text"]))
        for disc in discs:
            offset = abs(text["x"] - disc["x"]), abs(text["y"] - disc["y"])
            is_own = offset[0] == 0 and math.hypot(*offset) < 0.6 * disc["radius"]
            if (
                not is_own
                and offset[0] < across + disc["radius"] / 2
                and offset[1] < down + disc["radius"] / 2
            ):
                faults.append(("on a node", text["text"]))
    for a, b in itertools.combinations(texts, 2):
        across = (a["width"] + b["width"]) / 2 - abs(a["x"] - b["x"])
        down = LETTER_HEIGHT * (a["size"] + b["size"]) / 2 - abs(a["y"] - b["y"])
        if across > 1 and down > 1:
            faults.append(("on each other", a["text"], b["text"]))
    return faults
