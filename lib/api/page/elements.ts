/**
 * Browser helpers that create elements and format times. They set textContent and never innerHTML, so untrusted text
 * stays text. The code is sent verbatim, so it must be plain JavaScript without template literals.
 */
export const elements = String.raw`
const byId = (id) => document.getElementById(id);
const createElement = (tag, className, text) => {
  const node = document.createElement(tag);
  if (className) node.className = className;
  if (text !== undefined) node.textContent = text;
  return node;
};
const formatTime = (ms) => new Date(ms).toLocaleTimeString([], { hour12: false });
const formatDuration = (ms) => {
  const seconds = Math.max(0, ms / 1000);
  if (seconds < 1) return Math.round(ms) + " ms";
  if (seconds < 60) return (seconds < 10 ? seconds.toFixed(1) : Math.round(seconds)) + " s";
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return minutes + "m " + Math.round(seconds % 60) + "s";
  const hours = Math.floor(minutes / 60);
  return hours < 48 ? hours + "h " + (minutes % 60) + "m" : Math.floor(hours / 24) + "d " + (hours % 24) + "h";
};
`;
