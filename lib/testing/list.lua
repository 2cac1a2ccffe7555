-- list.lua - the sorted lists of sorted sets and streams: list[list.first] to list[list.last].
--
-- A list is a B-tree whose nodes count their items, so every operation takes logarithmic time. Empty nodes are removed,
-- and small ones are not merged.

local MAX_CHILDREN = 64

local function new_leaf() return {size = 0, is_leaf = true} end

-- The child that has the node's item number `at`, and the item's number there. Counts from the nearer end.
local function locate(node, at)
  if 2 * at <= node.size then
    local i = 1
    while at > node[i].size do i, at = i + 1, at - node[i].size end
    return i, at
  end
  local i = #node
  at = at - node.size + node[i].size
  while at < 1 do i, at = i - 1, at + node[i - 1].size end
  return i, at
end

local function item_at(list, at)
  local node, i = list.root
  if at < 1 or at > node.size then return nil end
  while not node.is_leaf do
    i, at = locate(node, at)
    node = node[i]
  end
  return node[at]
end

local indexed = {__index = item_at}
local function new() return setmetatable({first = 1, last = 0, root = new_leaf()}, indexed) end

local function last_item_of_child(node, i)
  while not node.is_leaf do node, i = node[i], #node[i] end
  return node[i]
end

-- The index of the first item for which is_below(item) is false.
local function find(list, is_below)
  local node, skipped = list.root, 0
  while true do
    local low, high = 1, #node + 1
    while low < high do
      local middle = (low + high - (low + high) % 2) / 2
      if is_below(last_item_of_child(node, middle)) then low = middle + 1 else high = middle end
    end
    if node.is_leaf then return skipped + low end
    if low > #node then return skipped + node.size + 1 end
    for i = 1, low - 1 do skipped = skipped + node[i].size end
    node = node[low]
  end
end

-- Moves the upper half of a node to a new one.
local function split(node)
  local upper = {size = 0, is_leaf = node.is_leaf}
  for i = MAX_CHILDREN / 2 + 1, #node do
    upper.size = upper.size + (node.is_leaf and 1 or node[i].size)
    upper[#upper + 1], node[i] = node[i], nil
  end
  node.size = node.size - upper.size
  return upper
end

local function insert_into(node, at, item)
  if node.is_leaf then
    table.insert(node, at, item)
  else
    local i, within = locate(node, at)
    insert_into(node[i], within, item)
    if #node[i] > MAX_CHILDREN then table.insert(node, i + 1, split(node[i])) end
  end
  node.size = node.size + 1
end

local function insert(list, at, item)
  insert_into(list.root, at, item)
  list.last = list.last + 1
  if #list.root > MAX_CHILDREN then list.root = {list.root, split(list.root), size = list.last} end
end

local function remove_from(node, at)
  if node.is_leaf then
    table.remove(node, at)
  else
    local i, within = locate(node, at)
    remove_from(node[i], within)
    if node[i].size == 0 then table.remove(node, i) end
  end
  node.size = node.size - 1
end

local function remove(list, at)
  remove_from(list.root, at)
  list.last = list.last - 1
  if list.last == 0 then list.root = new_leaf() end
end

return new, find, insert, remove
