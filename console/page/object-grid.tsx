/**
 * Virtualized object list: only the visible rows are rendered, so it scales to 100,000 objects. The arrow keys move the
 * active row, Enter opens it, and Space selects it.
 * Source: [ARIA APG] "Grid Pattern".
 */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { formatBytes, formatDate } from './formats.ts';
import type { Entry } from './objects.ts';
import { Icon } from './widgets.tsx';

/** In pixels. Must match `--row` in style.css. */
const ROW_HEIGHT = 44;
/** Extra rows rendered above and below the viewport. */
const OVERSCAN_ROWS = 8;

export function ObjectGrid<E extends Entry>({
  folder,
  entries,
  selected,
  onSelect,
  onOpen,
  onDelete,
}: {
  /** Prefix that is stripped from the displayed keys. */
  readonly folder: string;
  readonly entries: readonly E[];
  readonly selected: ReadonlySet<string>;
  readonly onSelect: (selected: ReadonlySet<string>) => void;
  readonly onOpen: (entry: E) => void;
  readonly onDelete: () => void;
}): JSX.Element {
  const grid = useRef<HTMLDivElement>(null);
  const [{ top, height }, setViewport] = useState({ top: 0, height: 600 });
  const [activeIndex, setActiveIndex] = useState(0);
  const measureViewport = (): void => {
    const { scrollTop = 0, clientHeight = 600 } = grid.current ?? {};
    setViewport({ top: scrollTop, height: clientHeight });
  };
  useLayoutEffect(() => {
    measureViewport();
    const observer = new ResizeObserver(measureViewport);
    if (grid.current !== null) observer.observe(grid.current);
    return () => observer.disconnect();
  }, []);
  const firstIndex = Math.max(0, Math.floor(top / ROW_HEIGHT) - OVERSCAN_ROWS);
  const visibleEntries = entries.slice(firstIndex, Math.ceil((top + height) / ROW_HEIGHT) + OVERSCAN_ROWS);

  const toggle = (entry: Entry): void => {
    const next = new Set(selected);
    if (!next.delete(entry.key)) next.add(entry.key);
    onSelect(next);
  };
  const moveTo = (targetIndex: number): void => {
    const index = Math.max(0, Math.min(entries.length - 1, targetIndex));
    setActiveIndex(index);
    const rowTop = index * ROW_HEIGHT;
    const { current } = grid;
    if (current === null) return;
    if (rowTop < current.scrollTop) current.scrollTop = rowTop;
    else if (rowTop + ROW_HEIGHT > current.scrollTop + current.clientHeight)
      current.scrollTop = rowTop + ROW_HEIGHT - current.clientHeight;
    measureViewport();
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const entry = entries[activeIndex];
    const pageRows = Math.max(1, Math.floor(height / ROW_HEIGHT) - 1);
    const isSelectAll = event.key === 'a' && (event.ctrlKey || event.metaKey);
    const actions: Readonly<Record<string, () => void>> = {
      ArrowDown: () => moveTo(activeIndex + 1),
      ArrowUp: () => moveTo(activeIndex - 1),
      PageDown: () => moveTo(activeIndex + pageRows),
      PageUp: () => moveTo(activeIndex - pageRows),
      Home: () => moveTo(0),
      End: () => moveTo(entries.length - 1),
      Enter: () => entry !== undefined && onOpen(entry),
      ' ': () => entry !== undefined && toggle(entry),
      Delete: onDelete,
      Escape: () => onSelect(new Set()),
    };
    const action = isSelectAll ? () => onSelect(new Set(entries.map(({ key }) => key))) : actions[event.key];
    if (action === undefined) return;
    event.preventDefault();
    action();
  };

  return (
    <div
      ref={grid}
      class="grid"
      role="grid"
      tabIndex={0}
      aria-label="Objects"
      aria-multiselectable="true"
      aria-rowcount={entries.length}
      aria-activedescendant={entries.length === 0 ? undefined : `row-${activeIndex}`}
      onScroll={measureViewport}
      onKeyDown={onKeyDown}
    >
      <div class="rows" role="rowgroup" style={{ height: `${entries.length * ROW_HEIGHT}px` }}>
        {visibleEntries.map((entry, i) => {
          const index = firstIndex + i;
          const isSelected = selected.has(entry.key);
          return (
            <div
              key={entry.key}
              id={`row-${index}`}
              class={`row${index === activeIndex ? ' active' : ''}`}
              role="row"
              aria-rowindex={index + 1}
              aria-selected={isSelected}
              style={{ transform: `translateY(${index * ROW_HEIGHT}px)` }}
              onClick={() => {
                setActiveIndex(index);
                onOpen(entry);
              }}
            >
              <span
                class={`check${isSelected ? ' checked' : ''}`}
                role="gridcell"
                aria-label={isSelected ? 'selected' : 'not selected'}
                onClick={(event) => {
                  event.stopPropagation();
                  setActiveIndex(index);
                  toggle(entry);
                }}
              />
              <span class="name" role="gridcell">
                <Icon name={entry.isFolder ? 'folder' : 'file'} />
                <span class="truncate">{entry.key.slice(folder.length).replace(/\/$/, '')}</span>
              </span>
              <span class="size" role="gridcell">
                {entry.isFolder ? '' : formatBytes(entry.size)}
              </span>
              <span class="date" role="gridcell">
                {formatDate(entry.modified)}
              </span>
            </div>
          );
        })}
      </div>
    </div>
  );
}
